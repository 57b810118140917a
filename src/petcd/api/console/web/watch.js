// The changes page: live events, filtered by key prefix and event type.
//
// Without a prefix, the page lists the events of the shared watch. With a prefix, the page opens its own
// watch, so the cluster applies the filter, and writes to other keys cannot crowd out the matches. If the
// shared feed no longer has every event, that watch replays the history since the console was opened.

import { call } from "./api.js";
import { bytesOf, show, toBase64, toPath } from "./bytes.js";
import { button, fill, h, select } from "./dom.js";
import { Feed } from "./feed.js";
import { largest } from "./integers.js";
import { Live, live } from "./live.js";
import { partialList } from "./partial_list.js";
import { partUnder } from "./permissions.js";
import { count, language, t } from "./words.js";

const REDRAW_MS = 100;
const TYPING_MS = 200;
const GROUP_KEYS_SHOWN = 20;
const TIMES_PER_REQUEST = 500;
const contains = ({ start, end }, key) => (end ? start <= key && (end === "\0" || key < end) : key === start);

/** Drop the duplicates that a user with overlapping permissions receives, one from each watched range. */
const distinct = (changes, ranges) => changes.filter(({ kv, range }) => ranges.find((each) => contains(each, kv.key)) === range);

export class WatchPage {
  #all = new Feed();
  #matching = null; // the feed of the page's own watch, or null without a prefix
  #own = new Live();
  #prefix = "";
  #isAskingTimes = false;
  #clearedAt = 0n;
  #pausedAt = null; // the number of matching events when the list was paused
  #opened = new Set(); // the revisions whose groups are expanded
  #redraw = null;
  #status = h("p", { class: "quiet", role: "status" });

  constructor() {
    const typed = () => {
      clearTimeout(this.typing);
      this.typing = setTimeout(() => this.#filter(), TYPING_MS);
    };
    this.start = h("input", { type: "text", placeholder: t("Filter by key prefix"), "aria-label": t("Key prefix"), autocomplete: "off", spellcheck: "false", oninput: typed });
    this.kind = select([["", t("puts and deletions")], ["PUT", t("puts")], ["DELETE", t("deletions")]], "", () => this.#setPaused(false), { "aria-label": t("Event type") });
    this.pause = button(t("Pause"), () => this.#setPaused(this.#pausedAt === null));
    this.list = h("ol", { class: "changes" });
    this.element = h("div", { class: "page" },
      h("header", { class: "bar" }, h("h1", {}, t("Changes")), this.pause, button(t("Clear"), () => this.#clear())),
      h("section", { class: "card" }, h("div", { class: "bar grow" }, this.start, this.kind), this.#status, this.list));
    this.#subscribe(live, () => this.#all);
    this.#subscribe(this.#own, () => this.#matching);
    addEventListener("hashchange", () => setTimeout(() => this.element.isConnected || this.#own.stop())); // free the connection
  }

  get #feed() {
    return this.#matching ?? this.#all;
  }

  #subscribe(source, feed) {
    source.listen((changes) => {
      feed().add(distinct(changes, source.ranges));
      this.#drawSoon();
    });
    source.observe((gap) => {
      if (gap) feed().addGap(gap);
      if (gap?.reason === "restored") this.#clearedAt = 0n;
      if (gap?.reason === "denied" && this.#prefix) this.#filter(); // the own watch needs the new ranges
      this.#drawSoon();
    });
  }

  show() {
    if (this.#matching) this.#own.resume();
    this.#draw();
  }

  #filter() {
    this.#prefix = bytesOf(this.start.value);
    this.#own.stop();
    this.#matching = null;
    if (this.#prefix) {
      const { isComplete } = this.#all;
      const parts = live.ranges.map((range, at) => [partUnder(this.#prefix, range), isComplete ? live.revisions[at] : this.#clearedAt || live.since]).filter(([part]) => part);
      this.#matching = isComplete ? this.#all.under(this.#prefix) : new Feed();
      this.#own.follow(parts.map(([part]) => part), parts.map(([, revision]) => revision));
      if (!this.element.isConnected) this.#own.stop();
    }
    this.#setPaused(false);
  }

  #clear() {
    this.#clearedAt = largest([...live.revisions, ...this.#own.revisions]);
    this.#all = new Feed();
    if (this.#matching) this.#matching = new Feed();
    this.#setPaused(false);
  }

  /** Freeze or unfreeze the list. Events are recorded either way. */
  #setPaused(isPaused) {
    this.#pausedAt = null;
    this.#draw();
    if (isPaused) this.#pausedAt = this.#feed.total(this.kind.value);
    this.pause.textContent = isPaused ? t("Resume") : t("Pause");
    this.#draw();
  }

  #drawSoon() {
    this.#redraw ??= setTimeout(() => {
      this.#redraw = null;
      if (this.element.isConnected) this.#draw();
    }, REDRAW_MS);
  }

  #draw() {
    const { state } = this.#matching ? this.#own : live;
    const states = {
      off: t("Not connected. Changes that happen now will be listed when the connection is restored."),
      behind: t("Catching up…"),
      busy: `${t("Changes arrive faster than this page can list them.")} ${this.#advice}`,
      none: this.#prefix ? t("You have no permission to read keys with this prefix.") : t("You have no permission to read keys. Ask an administrator for a role."),
    };
    const fresh = this.#feed.total(this.kind.value) - this.#pausedAt;
    const paused = this.#pausedAt !== null && count(fresh, "Paused. {n} new change will be listed when you resume.", "Paused. {n} new changes will be listed when you resume.");
    fill(this.#status, paused && `${paused} `, states[state]);
    if (this.#pausedAt !== null) return;
    const { entries, older } = this.#feed.newest(this.kind.value);
    const none = this.#prefix || this.kind.value ? t("No change matches the filter.") : this.#clearedAt ? t("Nothing has changed since you cleared the list.") : t("Nothing has changed since this page was opened.");
    fill(this.list, entries.map((entry) => (entry.gap ? gapRow(entry.gap, this.#advice) : entry.size > 1 ? this.#groupRow(entry) : row(entry))),
      older > 0 && h("li", { class: "gap" }, count(older, "{n} older change is not listed.", "{n} older changes are not listed."), ` ${this.#advice}`),
      !entries.length && state === "on" && h("li", { class: "quiet" }, none));
    this.#askTimes(entries.filter(({ at }) => at === null));
  }

  get #advice() {
    return this.#prefix ? t("A longer prefix lists fewer changes.") : t("Filter by a key prefix to list fewer changes.");
  }

  /** Ask when the entries of a backlog happened, starting with the newest. etcd and older members do not know. */
  async #askTimes(entries) {
    if (this.#isAskingTimes || !entries.length) return;
    const [{ keys: [key], revision }] = entries;
    const range = (this.#matching ? this.#own : live).ranges.find((each) => contains(each, key)) ?? { start: key, end: "" };
    const request = { key: toBase64(range.start), range_end: toBase64(range.end), revision, limit: TIMES_PER_REQUEST, keys_only: true, serializable: true };
    this.#isAskingTimes = true;
    const { changes = [] } = await call("console/api/changes", request, { isBackground: true }).catch(() => ({}));
    this.#isAskingTimes = false;
    const times = new Map(changes.map(({ kv, time_ms: time }) => [BigInt(kv.mod_revision), time ? Number(time) : ""]));
    const isKnown = times.has(revision);
    for (const entry of entries) entry.at = times.get(entry.revision) ?? (isKnown ? null : "");
    this.#drawSoon();
  }

  #groupRow(entry) {
    const { kind, revision, size, keys, prefix } = entry;
    const name = `${kind} ${revision}`;
    const ontoggle = ({ target }) => (target.open ? this.#opened.add(name) : this.#opened.delete(name));
    return h("li", { class: "group", "data-key": name }, h("details", { open: this.#opened.has(name), ontoggle },
      h("summary", {}, stamp(entry, kind === "DELETE" ? t("deleted") : t("written")), h("b", {}, count(size, "{n} key", "{n} keys")), prefix && h("code", {}, `${show(prefix)}…`)),
      partialList(`changes ${name}`, keys, (key) => h("div", {}, link(key)), GROUP_KEYS_SHOWN)));
  }
}

const link = (key) => h("a", { href: `#/keys/${toPath(key)}` }, h("code", {}, show(key)));
const stamp = ({ kind, revision, at }, word) =>
  [at && h("time", { class: "quiet" }, new Date(at).toLocaleTimeString(language)), h("span", { class: "quiet", title: t("Revision") }, revision.toLocaleString()), h("span", { class: `badge ${kind === "DELETE" ? "gone" : ""}` }, word)];

function row(entry) {
  const { kind, revision, keys: [key], isNew, value } = entry;
  const word = kind === "DELETE" ? t("deleted") : isNew ? t("created") : t("changed");
  return h("li", { "data-key": revision }, stamp(entry, word), link(key), h("span", { class: "excerpt" }, show(value)));
}

function gapRow({ after, until = 0n, reason }, advice) {
  const span = { first: (after + 1n).toLocaleString(), last: until.toLocaleString() };
  const texts = {
    flood: `${t("Gap: changes from revision {first} to {last} were skipped because they arrived too fast.", span)} ${advice}`,
    restored: t("The cluster was restored or replaced, and is now at revision {last}. The changes below may have been undone.", span),
    compacted: t("Gap: changes from revision {first} to {last} may be missing because the history was compacted.", span),
    denied: t("Gap: changes from revision {first} on may be missing because your permissions changed.", span),
  };
  return h("li", { class: "gap" }, texts[reason]);
}
