// The recipes page: locks and elections with their holders and waiters, job queues, and services.

import { bytesOf, endOf, show, toPath } from "./bytes.js";
import { button, fill, h } from "./dom.js";
import { idOf, revokeButton } from "./leases.js";
import { Listing } from "./listing.js";
import { may } from "./permissions.js";
import { findLocks, findQueues, findServices, lockState, queueState, topicOf } from "./recipe_keys.js";
import { t } from "./words.js";

const KEYS_SHOWN = 5;
const EVERY_MS = 5000;
const REST_FACTOR = 20; // a refresh that takes long is repeated less often

const keyLink = (key, text) => h("a", { href: `#/keys/${toPath(key)}` }, h("code", {}, text));
const others = (number) => number > 0 && h("div", { class: "quiet" }, t("and {n} more", { n: number.toLocaleString() }));
const number = (title, value) => h("td", { class: "number", "data-name": title }, value.toLocaleString());
const denied = (name, columns) =>
  h("tr", {}, h("td", {}, h("b", {}, show(name))), h("td", { colspan: columns, class: "quiet" }, t("Unknown: you cannot read all keys with this prefix.")));
const mayReadAll = (name, parts) => parts.every((part) => may.read(`${name}/${part}`, endOf(`${name}/${part}`)));

export class RecipesPage {
  #found = null; // the locks, queues and services of the latest search
  #searching = null;
  #timer = null;
  #status = h("p", { class: "quiet", role: "status" });

  constructor() {
    this.filter = h("input", { type: "search", placeholder: t("Filter by name"), "aria-label": t("Filter by name"), autocomplete: "off", spellcheck: "false", oninput: () => this.#report(() => this.#draw()) });
    this.locks = new Listing({
      title: t("Locks and elections"), heads: [t("Name"), t("Held by"), t("Since revision"), t("Waiting"), ""], row: (lock) => this.#lockRow(lock),
      hint: t("The keys of a semaphore do not record its number of seats. If a semaphore has several seats, its first waiters are holders too."),
    });
    this.queues = new Listing({ title: t("Queues"), heads: [t("Name"), t("Waiting"), t("Delayed"), t("Running"), t("Dead-lettered"), t("Group lag"), t("Skipped")], row: queueRow });
    this.services = new Listing({ title: t("Services"), heads: [t("Name"), t("Instances"), t("Addresses")], row: serviceRow });
    this.element = h("div", { class: "page recipes" },
      h("header", { class: "bar" }, h("h1", {}, t("Locks, queues and services")), this.filter, button(t("Refresh"), () => this.show())),
      this.#status, this.locks.element, this.queues.element, this.services.element);
    addEventListener("hashchange", () => setTimeout(() => this.element.isConnected || this.#searching?.abort()));
  }

  async show() {
    clearTimeout(this.#timer);
    this.#searching?.abort();
    const { signal } = (this.#searching = new AbortController());
    const started = performance.now();
    if (!this.#found) fill(this.#status, t("Searching the keys…"));
    await this.#report(async () => {
      const found = { locks: await findLocks(signal), queues: await findQueues(signal), services: await findServices(signal) };
      signal.throwIfAborted();
      this.#found = found;
      await this.#draw();
      fill(this.#status, !may.read("\0", "\0") && t("This page covers only the keys that you can read."));
    });
    if (!signal.aborted) this.#refreshAfter(Math.max(EVERY_MS, REST_FACTOR * (performance.now() - started)));
  }

  #refreshAfter(ms) {
    this.#timer = setTimeout(() => this.element.isConnected && (document.hidden ? this.#refreshAfter(EVERY_MS) : this.show()), ms);
  }

  async #report(work) {
    try {
      await work();
    } catch (error) {
      if (error.name !== "AbortError") fill(this.#status, h("span", { class: "fault" }, t("This page could not be refreshed: {reason}", { reason: error.message })));
    }
  }

  async #draw() {
    if (!this.#found) return;
    const text = bytesOf(this.filter.value);
    const list = (listing, items, empty) => listing.show(items.filter((item) => (item.name ?? item).includes(text)), items.length ? t("No name matches the filter.") : empty);
    await Promise.all([
      list(this.locks, this.#found.locks, t("No lock is held, and no election is running.")),
      list(this.queues, this.#found.queues, t("No queue has jobs.")),
      list(this.services, this.#found.services, t("No service is registered under services/.")),
    ]);
  }

  async #lockRow(lock) {
    const { name, isReadWrite } = lock;
    if (!mayReadAll(name, isReadWrite ? ["read/", "write/"] : [""])) return denied(name, 4);
    const { holders, waiters, waiting } = await lockState(lock, KEYS_SHOWN);
    if (!holders.length) return null;
    const participant = ({ key, value }) => h("div", {}, keyLink(key, show(key.slice(name.length + 1))), value && ` ${show(value.slice(0, 80))}`);
    const [first] = holders;
    // Waiters wait for every older key under the lock's prefix, even for a key that has nothing to do with the lock.
    const isForeign = !isReadWrite && first.key !== `${name}/${idOf(first.lease)}`;
    return h("tr", { "data-key": `${isReadWrite} ${name}` },
      h("td", {}, h("b", {}, show(name)), isReadWrite && h("div", { class: "quiet" }, t("read-write lock"))),
      h("td", { class: "holders", "data-name": t("Held by") }, holders.slice(0, KEYS_SHOWN).map(participant), others(holders.length - KEYS_SHOWN),
        isForeign && h("div", { class: "fault" }, t("This key is not a waiter, but it blocks the lock because it has the lock's prefix."))),
      number(t("Since revision"), first.created),
      h("td", { class: "waiters", "data-name": t("Waiting") }, h("span", {}, waiting.toLocaleString()), waiters.map(participant), others(waiting - waiters.length)),
      h("td", { class: "end" }, holders.length === 1 && !isForeign && revokeButton(t("Revoke the holder's lease"), first.lease, [first.key], () => this.show())));
  }
}

async function queueRow(name) {
  const topic = topicOf(name);
  const mayReadTopic = !topic || (mayReadAll(name, ["position", "writers/progress"]) && mayReadAll(topic, ["messages/", "writers/published"]));
  if (!mayReadAll(name, ["jobs/", "claims/", "dead/"]) || !mayReadTopic) return denied(name, 6);
  const { waiting, delayed, running, dead, lag, skipped } = await queueState(name);
  return h("tr", {}, h("td", {}, h("b", {}, show(name))),
    number(t("Waiting"), waiting), number(t("Delayed"), delayed), number(t("Running"), running), number(t("Dead-lettered"), dead),
    number(t("Group lag"), lag ?? "-"), number(t("Skipped"), skipped ?? "-"));
}

function serviceRow({ path, name, instances }) {
  const instance = ({ key, address, metadata }) => {
    const details = metadata && Object.keys(metadata).length > 0 && show(bytesOf(JSON.stringify(metadata, (_, part) => (typeof part === "bigint" ? JSON.rawJSON(part) : part)).slice(0, 120)));
    return h("div", {}, keyLink(key, show(bytesOf(address))), details && h("code", { class: "quiet" }, ` ${details}`));
  };
  const isComplete = mayReadAll(path, [""]);
  return h("tr", {}, h("td", {}, h("b", {}, show(name))), number(t("Instances"), isComplete ? instances.length : t("at least {n}", { n: instances.length })),
    h("td", {}, instances.slice(0, KEYS_SHOWN).map(instance), others(instances.length - KEYS_SHOWN)));
}
