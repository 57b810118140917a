// The leases page: leases and their TTLs, the holders of locks and elections, services and job queues.
//
// A lock or election is a queue of keys NAME/LEASE, each attached to that lease. The oldest key holds
// the lock.

import { call, get, timeToLive } from "./api.js";
import { fromBase64, show, toPath } from "./bytes.js";
import { ask, attempt, button, changeButton, fill, h } from "./dom.js";
import { jobQueues, services } from "./recipes.js";
import { count, t } from "./words.js";

const LEASES_MAX = 200;
const KEYS_SHOWN = 5;
const seconds = (number) => count(number, "{n} second", "{n} seconds");
const idOf = (lease) => BigInt(lease).toString(16);
const linkTo = (key) => h("a", { href: `#/keys/${toPath(key)}` }, h("code", {}, show(key)));

export class LeasesPage {
  #statusLine = h("p", { class: "quiet" });
  #queues = h("tbody", {});
  #services = h("tbody", {});
  #jobs = h("tbody", {});
  #leases = h("tbody", {});

  constructor() {
    const table = (title, heads, rows) =>
      h("section", { class: "card" }, h("h2", {}, title), h("div", { class: "scroll" }, h("table", {}, h("thead", {}, h("tr", {}, heads.map((text) => h("th", {}, text)))), rows)));
    this.element = h("div", { class: "page" },
      h("header", { class: "bar" }, h("h1", {}, t("Leases")), button(t("Refresh"), () => this.show())), this.#statusLine,
      table(t("Locks and elections"), [t("Name"), t("Held by"), t("Since revision"), t("Waiting")], this.#queues),
      table(t("Services"), [t("Name"), t("Addresses"), t("Since revision")], this.#services),
      table(t("Queues"), [t("Name"), t("Waiting"), t("In progress"), t("Dead-lettered")], this.#jobs),
      table(t("Leases"), [t("Lease"), t("Remaining TTL"), t("Keys"), ""], this.#leases));
  }

  async show() {
    await attempt(async () => {
      const { leases = [] } = await call("v3/lease/leases");
      const told = await Promise.all(leases.slice(0, LEASES_MAX).map(({ ID }) => timeToLive(ID, true)));
      const alive = told.filter(({ TTL }) => Number(TTL ?? -1) >= 0).map((one) => ({ ...one, keys: (one.keys ?? []).map(fromBase64) }));
      alive.sort((a, b) => Number(a.TTL ?? 0) - Number(b.TTL ?? 0));
      this.#statusLine.textContent = leases.length > LEASES_MAX ? t("{n} leases; showing the first {most}", { n: leases.length, most: LEASES_MAX }) : count(leases.length, "{n} lease", "{n} leases");
      fill(this.#leases, alive.map((lease) => this.#row(lease)));
      const keys = alive.flatMap((lease) => lease.keys);
      const rows = await Promise.all([queues(alive), services(), jobQueues(keys)]);
      [this.#queues, this.#services, this.#jobs].forEach((body, at) => fill(body, rows[at]));
    });
  }

  #row({ ID, TTL = 0, grantedTTL, keys }) {
    const more = keys.length - KEYS_SHOWN;
    return h("tr", {}, h("td", {}, h("code", {}, idOf(ID))),
      h("td", {}, t("{left} of {granted}", { left: seconds(Number(TTL)), granted: seconds(Number(grantedTTL)) })),
      h("td", {}, keys.slice(0, KEYS_SHOWN).map((key) => h("div", {}, linkTo(key))), more > 0 && t("and {n} more", { n: more })),
      h("td", { class: "end" }, changeButton(t("Revoke"), () => this.#revoke(ID, keys), "danger")));
  }

  async #revoke(ID, keys) {
    const text = t("Revoking the lease deletes {number} and releases any lock that is held with the lease.", { number: count(keys.length, "{n} key", "{n} keys") });
    if (await ask(t("Revoke this lease?"), h("p", {}, text), [[t("Revoke"), "danger", () => call("v3/lease/revoke", { ID })]])) await this.show();
  }
}

/** Whether a key is a counter that petcd's recipes use to detect a lost write, and not a waiter. */
const isCount = (name, { value }) => name.endsWith("/writers") && /^\d+$/.test(value);

/** Return the table rows for all lock and election queues that these leases are in. */
async function queues(leases) {
  const found = new Map();
  for (const { ID, keys } of leases) {
    const end = `/${idOf(ID)}`;
    for (const key of keys.filter((each) => each.endsWith(end))) {
      const name = key.slice(0, -end.length);
      found.set(name, [...(found.get(name) ?? []), key]);
    }
  }
  return Promise.all([...found].sort().map(async ([name, keys]) => {
    const found = (await Promise.all(keys.map((key) => get(key)))).filter(Boolean);
    const waiters = found.filter((waiter) => !isCount(name, waiter)).sort((a, b) => a.created - b.created);
    const [holder] = waiters;
    if (!holder) return null;
    return h("tr", {}, h("td", {}, h("b", {}, show(name))), h("td", {}, linkTo(holder.key), holder.value && ` ${show(holder.value.slice(0, 80))}`),
      h("td", { "data-name": t("Since revision") }, holder.created.toLocaleString()), h("td", { "data-name": t("Waiting") }, waiters.length - 1));
  }));
}
