// The leases page: each lease with its TTL and its keys. `#/leases/ID` shows one lease.

import { Conflict } from "./action.js";
import { call, timeToLive } from "./api.js";
import { isLeaseAlive } from "./batches.js";
import { fromBase64, show, toPath } from "./bytes.js";
import { ask, startAction } from "./dialogs.js";
import { attempt, button, changeButton, fill, h } from "./dom.js";
import { isKind } from "./errors.js";
import { idOf, leaseTime, readLease } from "./lease_times.js";
import { Listing } from "./listing.js";
import { live } from "./live.js";
import { partialList } from "./partial_list.js";
import { may } from "./permissions.js";
import { Poller } from "./refresh.js";
import { count, duration, t } from "./words.js";

const KEYS_SHOWN = 5;
const EVERY_MS = 2000; // A lease without keys causes no watch event.
const REST_FACTOR = 20; // a refresh that takes long is repeated less often

const keyList = (name, keys) => partialList(name, keys, (key) => h("div", {}, h("a", { href: `#/keys/${toPath(key)}` }, h("code", {}, show(key)))), KEYS_SHOWN);

/** Return a button that revokes a lease and then calls `done`, or null if the user cannot delete the lease's keys. */
export function revokeButton(text, ID, keys, done) {
  return keys.every((key) => may.write(key)) ? changeButton(text, () => startAction(() => revoke(ID).finally(() => void done())), "danger") : null;
}

const keysOf = async (ID) => ((await timeToLive(ID, true)).keys ?? []).map(fromBase64).sort();

async function revoke(ID) {
  const keys = await keysOf(ID); // keys may have been attached since the page was drawn
  const text = t("Revoking the lease deletes {number} and releases any lock that is held with the lease.", { number: count(keys.length, "{n} key", "{n} keys") });
  const action = async () => {
    const shown = new Set(keys);
    if ((await keysOf(ID)).some((key) => !shown.has(key))) throw new Conflict(t("Nothing was changed, because the lease has got another key. Close this dialog, and look again."));
    return { send: () => call("v3/lease/revoke", { ID }), check: async () => !(await isLeaseAlive(ID)) };
  };
  const body = [h("p", {}, text), h("div", { class: "affected" }, keyList(`revoke ${ID}`, keys))];
  return ask({ title: t("Revoke this lease?"), body, answers: [{ text: t("Revoke"), kind: "danger", action }] });
}

export class LeasesPage {
  #ids = [];
  #linked = null; // the lease in the URL, which a user may read without the permission to list all leases
  #keys = new Map(); // the keys of the leases whose rows were drawn, until an event may have changed them
  #isOutdated = true; // whether the rows need a redraw even if the leases are the same
  #mayPrompt = false; // only the user's own refresh prompts for a login
  #status = h("p", { class: "quiet", role: "status" });
  #poller = new Poller((isCurrent) => this.#load(isCurrent), () => this.element.isConnected);

  constructor() {
    this.filter = h("input", { type: "search", placeholder: t("Filter by lease ID"), "aria-label": t("Filter by lease ID"), autocomplete: "off", spellcheck: "false", oninput: () => attempt(() => this.#draw()) });
    this.list = new Listing({ title: t("Leases"), heads: [t("Lease"), t("Remaining TTL"), t("Keys"), ""], row: (ID) => this.#row(ID) });
    this.element = h("div", { class: "page" },
      h("header", { class: "bar" }, h("h1", {}, t("Leases")), this.filter, button(t("Refresh"), () => this.#reload(true))), this.#status, this.list.element);
    live.addView(() => void this.#reload());
    live.listen((changes) => this.#take(changes));
  }

  show(path) {
    const [, sign, digits] = /^(-?)([0-9a-f]{1,16})$/.exec(path) ?? [];
    if (digits || this.#linked) this.filter.value = digits ? path : "";
    this.#linked = digits ? `${sign}${BigInt(`0x${digits}`)}` : null;
    return this.#reload(true);
  }

  #reload(mayPrompt = false) {
    this.#mayPrompt = mayPrompt;
    this.#keys.clear();
    this.#isOutdated = true;
    return this.#poller.run();
  }

  #take(changes) {
    if (!this.element.isConnected) return;
    for (const [ID, keys] of this.#keys) {
      if (changes.some(({ kv }) => (kv.lease === ID) !== keys.has(kv.key))) this.#isOutdated = this.#keys.delete(ID);
    }
  }

  async #load(isCurrent) {
    const started = performance.now();
    try {
      const ids = await this.#list();
      if (!isCurrent()) return 0;
      ids.sort((a, b) => (BigInt(a) < BigInt(b) ? -1 : 1));
      if (this.#isOutdated || ids.join() !== this.#ids.join()) {
        this.#ids = ids;
        this.#isOutdated = false;
        await this.#draw();
      }
      this.list.element.hidden = false;
      fill(this.#status);
    } catch (error) {
      if (!isCurrent()) return 0;
      this.#isOutdated = this.list.element.hidden = true;
      fill(this.#status, isKind(error, "denied") ? t("To list the leases, you need read permission for every key that is attached to a lease.") : h("span", { class: "fault" }, error.message));
    }
    return Math.max(EVERY_MS, REST_FACTOR * (performance.now() - started));
  }

  async #list() {
    const isBackground = !this.#mayPrompt;
    this.#mayPrompt = false;
    try {
      const { leases = [] } = await call("v3/lease/leases", {}, { isBackground });
      return leases.map(({ ID }) => ID);
    } catch (error) {
      if (!this.#linked || !isKind(error, "denied")) throw error;
      return Number((await readLease(this.#linked)).TTL ?? 0) < 0 ? [] : [this.#linked];
    }
  }

  #draw() {
    const text = this.filter.value.trim().toLowerCase();
    const isLinked = this.#linked !== null && text === idOf(this.#linked);
    const matches = this.#ids.filter((ID) => (isLinked ? ID === this.#linked : idOf(ID).padStart(16, "0").includes(text)));
    return this.list.show(matches, isLinked ? t("The lease has expired or was revoked.") : this.#ids.length ? t("No lease ID matches the filter.") : t("There are no leases."));
  }

  async #row(ID) {
    let keys = this.#keys.get(ID);
    if (!keys) {
      const { TTL = 0, keys: encoded = [] } = await readLease(ID, true);
      if (Number(TTL) < 0) return null;
      this.#keys.set(ID, (keys = new Set(encoded.map(fromBase64).sort())));
    }
    return h("tr", { "data-key": ID }, h("td", {}, h("code", {}, idOf(ID))),
      h("td", {}, leaseTime(ID, (left, granted) => t("{left} of {granted}", { left: duration(left), granted: duration(granted) }))),
      h("td", {}, keyList(`lease ${ID}`, [...keys])),
      h("td", { class: "end" }, revokeButton(t("Revoke"), ID, [...keys], () => this.#reload())));
  }
}
