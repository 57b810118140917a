// The leases page: each lease with its TTL and its keys.

import { call, timeToLive } from "./api.js";
import { isLeaseAlive } from "./batches.js";
import { fromBase64, show, toPath } from "./bytes.js";
import { ask, startAction } from "./dialogs.js";
import { attempt, button, changeButton, fill, h } from "./dom.js";
import { Code } from "./errors.js";
import { Listing } from "./listing.js";
import { may } from "./permissions.js";
import { count, duration, t } from "./words.js";

const KEYS_SHOWN = 5;

/** Format a lease ID in hexadecimal, as etcdctl does. */
export const idOf = (lease) => BigInt(lease).toString(16);

function keyList(keys) {
  const more = keys.length - KEYS_SHOWN;
  return [keys.slice(0, KEYS_SHOWN).map((key) => h("div", {}, h("a", { href: `#/keys/${toPath(key)}` }, h("code", {}, show(key))))), more > 0 && t("and {n} more", { n: more.toLocaleString() })];
}

/** Return a button that revokes a lease and then calls `done`, or null if the user cannot delete the lease's keys. */
export function revokeButton(text, ID, keys, done) {
  return keys.every((key) => may.write(key)) ? changeButton(text, () => startAction(() => revoke(ID).finally(() => void done())), "danger") : null;
}

async function revoke(ID) {
  const keys = ((await timeToLive(ID, true)).keys ?? []).map(fromBase64).sort(); // keys may have been attached since the page was drawn
  const text = t("Revoking the lease deletes {number} and releases any lock that is held with the lease.", { number: count(keys.length, "{n} key", "{n} keys") });
  const action = () => ({ send: () => call("v3/lease/revoke", { ID }), check: async () => !(await isLeaseAlive(ID)) });
  const body = [h("p", {}, text), h("div", { class: "affected" }, keyList(keys))];
  return ask({ title: t("Revoke this lease?"), body, answers: [{ text: t("Revoke"), kind: "danger", action }] });
}

export class LeasesPage {
  #ids = [];
  #status = h("p", { class: "quiet", role: "status" });

  constructor() {
    this.filter = h("input", { type: "search", placeholder: t("Filter by lease ID"), "aria-label": t("Filter by lease ID"), autocomplete: "off", spellcheck: "false", oninput: () => attempt(() => this.#draw()) });
    this.list = new Listing({ title: t("Leases"), heads: [t("Lease"), t("Remaining TTL"), t("Keys"), ""], row: (ID) => this.#row(ID) });
    this.element = h("div", { class: "page" },
      h("header", { class: "bar" }, h("h1", {}, t("Leases")), this.filter, button(t("Refresh"), () => this.show())), this.#status, this.list.element);
  }

  async show() {
    try {
      const { leases = [] } = await call("v3/lease/leases");
      this.#ids = leases.map(({ ID }) => ID).sort((a, b) => (BigInt(a) < BigInt(b) ? -1 : 1));
      await this.#draw();
      this.list.element.hidden = false;
      fill(this.#status);
    } catch (error) {
      const isDenied = error.code === Code.PERMISSION_DENIED;
      this.list.element.hidden = true;
      fill(this.#status, isDenied ? t("To list the leases, you need read permission for every key that is attached to a lease.") : h("span", { class: "fault" }, error.message));
    }
  }

  #draw() {
    const text = this.filter.value.trim().toLowerCase();
    const matches = this.#ids.filter((ID) => idOf(ID).padStart(16, "0").includes(text));
    return this.list.show(matches, this.#ids.length ? t("No lease ID matches the filter.") : t("There are no leases."));
  }

  async #row(ID) {
    const { TTL = 0, grantedTTL = 0, keys: encoded = [] } = await timeToLive(ID, true);
    if (Number(TTL) < 0) return null;
    const keys = encoded.map(fromBase64).sort();
    return h("tr", {}, h("td", {}, h("code", {}, idOf(ID))),
      h("td", {}, t("{left} of {granted}", { left: duration(Number(TTL)), granted: duration(Number(grantedTTL)) })),
      h("td", {}, keyList(keys)),
      h("td", { class: "end" }, revokeButton(t("Revoke"), ID, keys, () => this.show())));
  }
}
