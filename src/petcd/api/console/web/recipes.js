// The recipes page: locks and elections with their holders and waiters, job queues, and services.
// The server finds and reads them (recipes.py). `#/recipes/QUEUE` shows the jobs of one queue.

import { call } from "./api.js";
import { bytesOf, fromBase64, fromPath, headOf, show, toBase64, toPath } from "./bytes.js";
import { button, fill, h } from "./dom.js";
import { nullIf } from "./errors.js";
import { revokeButton } from "./leases.js";
import { Listing } from "./listing.js";
import { live } from "./live.js";
import { partialList } from "./partial_list.js";
import { may } from "./permissions.js";
import { QueueJobs } from "./queue_jobs.js";
import { t } from "./words.js";

const KEYS_SHOWN = 5;
const DETAIL_BYTES = 120;
const EVERY_MS = 5000;
const REST_FACTOR = 20; // a refresh that takes long is repeated less often
const SERVICES = "services/";

const keyLink = (key, text) => h("a", { href: `#/keys/${toPath(key)}` }, h("code", {}, text));
const number = (title, value) => h("td", { class: "number", "data-name": title }, value.toLocaleString());
const denied = (name, columns) =>
  h("tr", {}, h("td", {}, h("b", {}, show(name))), h("td", { colspan: columns, class: "quiet" }, t("Unknown: you cannot read all keys with this prefix.")));

/** Return the recipes in all readable ranges as {kind, name}, sorted by name. */
async function findRecipes(signal) {
  const found = new Map();
  for (const { start, end } of may.readRanges()) {
    for (let key = toBase64(start); key;) {
      const { recipes = [], next_key: next } = await call("console/api/recipes", { key, range_end: toBase64(end) }, { signal });
      for (const { kind, name } of recipes) found.set(`${kind} ${name}`, { kind, name: fromBase64(name) });
      key = next;
    }
  }
  return [...found.values()].sort((a, b) => (a.name < b.name ? -1 : 1));
}

/** Return a RecipeState of petcd.wire.console, or null if the user cannot read it. */
async function stateOf({ kind, name }) {
  const state = await call("console/api/recipe", { kind, name: toBase64(name) }).catch(nullIf("denied"));
  const numbers = ["total", "holders", "waiting", "delayed", "running", "dead", "skipped"].map((field) => [field, Number(state?.[field] ?? 0)]);
  return state && { participants: [], ...state, ...Object.fromEntries(numbers) };
}

/** List some of `total` participants. The server reports only the first ones, so a link leads to the others in the key tree. */
function participantList(name, some, total) {
  const render = ({ key, name: text, detail }) =>
    h("div", {}, keyLink(fromBase64(key), show(fromBase64(text))), detail && h("span", { class: "quiet" }, ` ${show(headOf(fromBase64(detail), DETAIL_BYTES))}`));
  const rest = t("{n} others are only in the key tree", { n: (total - some.length).toLocaleString() });
  return [partialList(name, some, render, KEYS_SHOWN), total > some.length && some.length > 0 && h("a", { href: `#/keys/${toPath(fromBase64(some.at(-1).key))}` }, rest)];
}

export class RecipesPage {
  #found = null; // the recipes of the latest search
  #jobs = null; // the open queue, or null while all recipes are shown
  #loading = null;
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
    this.element = h("div", { class: "page recipes" });
    addEventListener("hashchange", () => setTimeout(() => this.element.isConnected || this.#loading?.abort()));
    live.addView(() => void (this.element.isConnected && live.state !== "busy" && this.#refresh()));
  }

  show(path) {
    const refresh = () => this.#refresh();
    this.#jobs = path ? new QueueJobs(fromPath(path), refresh) : null;
    fill(this.element,
      h("header", { class: "bar" }, this.#jobs?.header ?? [h("h1", {}, t("Locks, queues and services")), this.filter], button(t("Refresh"), refresh)),
      this.#status, this.#jobs?.elements ?? [this.locks.element, this.queues.element, this.services.element]);
    fill(this.#status, this.#jobs ? t("Loading…") : !this.#found && t("Searching the keys…"));
    return refresh();
  }

  async #refresh() {
    clearTimeout(this.#timer);
    this.#loading?.abort();
    const { signal } = (this.#loading = new AbortController());
    const started = performance.now();
    await this.#report(async () => {
      if (this.#jobs) await this.#jobs.load(signal);
      else {
        this.#found = await findRecipes(signal);
        await this.#draw();
      }
      signal.throwIfAborted();
      fill(this.#status, !this.#jobs && !may.read("\0", "\0") && t("This page covers only the keys that you can read."));
    });
    if (!signal.aborted) this.#refreshAfter(Math.max(EVERY_MS, REST_FACTOR * (performance.now() - started)));
  }

  #refreshAfter(ms) {
    this.#timer = setTimeout(() => this.element.isConnected && (document.hidden ? this.#refreshAfter(EVERY_MS) : this.#refresh()), ms);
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
    const list = (listing, kinds, empty) => {
      const all = this.#found.filter(({ kind }) => kinds.includes(kind));
      return listing.show(all.filter(({ name }) => name.includes(text)), all.length ? t("No name matches the filter.") : empty);
    };
    await Promise.all([
      list(this.locks, ["lock", "read-write lock"], t("No lock is held, and no election is running.")),
      list(this.queues, ["queue"], t("No queue has jobs.")),
      list(this.services, ["service"], t("No service is registered under services/.")),
    ]);
  }

  async #lockRow(lock) {
    const { kind, name } = lock;
    const state = await stateOf(lock);
    if (!state) return denied(name, 4);
    const { participants, total, holders } = state;
    const [first] = participants;
    if (!first) return null;
    return h("tr", { "data-key": `${kind} ${name} ${first.key}` },
      h("td", {}, h("b", {}, show(name)), kind !== "lock" && h("div", { class: "quiet" }, t("read-write lock"))),
      h("td", { class: "holders", "data-name": t("Held by") }, participantList(`holders ${kind} ${name}`, participants.slice(0, holders), holders),
        Boolean(first.is_foreign) && h("div", { class: "fault" }, t("This key is not a waiter, but it blocks the lock because it has the lock's prefix."))),
      number(t("Since revision"), BigInt(first.create_revision)),
      h("td", { class: "waiters", "data-name": t("Waiting") }, h("span", {}, (total - holders).toLocaleString()),
        participantList(`waiters ${kind} ${name}`, participants.slice(holders), total - holders)),
      h("td", { class: "end" }, holders === 1 && !first.is_foreign && revokeButton(t("Revoke the holder's lease"), first.lease, [fromBase64(first.key)], () => this.#refresh())));
  }
}

async function queueRow(queue) {
  const state = await stateOf(queue);
  if (!state) return denied(queue.name, 6);
  const { waiting, delayed, running, dead, skipped, is_group: isGroup } = state;
  return h("tr", {}, h("td", {}, h("a", { href: `#/recipes/${toPath(queue.name)}` }, h("b", {}, show(queue.name)))),
    number(t("Waiting"), waiting), number(t("Delayed"), delayed), number(t("Running"), running), number(t("Dead-lettered"), dead),
    number(t("Group lag"), isGroup ? waiting + delayed + running : "-"), number(t("Skipped"), isGroup ? skipped : "-"));
}

async function serviceRow(service) {
  const name = service.name.startsWith(SERVICES) ? service.name.slice(SERVICES.length) : service.name;
  const state = await stateOf(service);
  if (!state) return denied(name, 2);
  return state.total > 0 && h("tr", {}, h("td", {}, h("b", {}, show(name))), number(t("Instances"), state.total),
    h("td", {}, participantList(`service ${service.name}`, state.participants, state.total)));
}
