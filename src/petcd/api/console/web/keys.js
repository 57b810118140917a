// The keys page: the key tree or search results on the left, and the selected key on the right.

import { readable, search } from "./api.js";
import { bytesOf, endOf, fromPath, show, textOf, toPath } from "./bytes.js";
import { findDeletions } from "./deletions.js";
import { startAction } from "./dialogs.js";
import { attempt, button, changeButton, fill, h, icon, iconButton, select } from "./dom.js";
import { confirmDeletion, copyOrRenameFolder, exportFolder } from "./folders.js";
import { KeyPane } from "./key.js";
import { createKey } from "./key_actions.js";
import { live } from "./live.js";
import { may } from "./permissions.js";
import { Rows } from "./rows.js";
import { SearchResults, indexOfText } from "./search_results.js";
import { Tree } from "./tree.js";
import { rangeName } from "./users.js";
import { count, t } from "./words.js";

const FRESH_MS = 4000;
const HITS_MAX = 1000;
const BEFORE_HIT = 12; // characters of a value shown before a match

export class KeysPage {
  #tree = new Tree();
  #fresh = new Map(); // recently changed keys
  #hits = null; // search results, or null while the tree is shown
  #results = null; // the source of #hits, except in a search for deleted keys
  #searching = null;
  #barPrefix = null; // the prefix that the folder bar shows
  #wantsSearch = false; // the search shortcut was pressed while the search field was not visible

  constructor() {
    const draw = (row) => this.#draw(row);
    const choose = (row) => this.#choose(row);
    this.rows = new Rows({ label: t("Keys"), role: "tree", draw, choose, step: (row, key) => this.#step(row, key), near: (row) => this.#near(row), painted: () => this.#showFolderBar() });
    this.pane = new KeyPane({ leave: () => this.#go(""), go: (key) => this.#go(key) });
    this.input = h("input", {
      type: "search", placeholder: t("Search (press /)"), "aria-label": t("Search"), "aria-keyshortcuts": "/ Control+K Meta+K", autocomplete: "off", spellcheck: "false",
      oninput: () => this.#search(), onkeydown: (event) => event.key === "ArrowDown" && this.rows.element.focus(),
    });
    this.scope = select([["names", t("in keys")], ["start", t("by prefix")], ["values", t("in values")], ["deleted", t("deleted keys")]], "names", () => this.#search(), { "aria-label": t("Search scope") });
    this.statusLine = h("div", { class: "told quiet", role: "status" });
    this.folderBar = h("div", { class: "folder", role: "group", "aria-label": t("Folder"), hidden: true });
    const add = iconButton("add", t("New key"), () => startAction(() => createKey(this.#folder(), (key) => this.#go(key))), { class: "primary change" });
    this.element = h("div", { class: "keys" },
      h("section", { class: "list", "aria-label": t("Keys") },
        h("div", { class: "bar" }, h("div", { class: "search" }, icon("search"), this.input, this.scope), add),
        this.folderBar, this.rows.element, this.statusLine),
      this.pane.element);
    this.#tree.onchange = () => this.#show();
    live.listen((changes) => this.#take(changes));
    live.addView(() => this.#reload());
    may.listen(() => {
      add.hidden = !may.writeSome();
      this.#barPrefix = null;
      this.#showFolderBar();
    });
    addEventListener("keydown", (event) => this.#shortcut(event));
  }

  /** Reload the tree with the ranges that the current user can read. */
  async start() {
    this.ranges = await readable();
    const { revision } = await this.#tree.begin(this.ranges);
    live.follow(this.ranges, revision);
    await this.#reveal();
  }

  /** Show the key named in the URL fragment. */
  async show(path) {
    const key = fromPath(path);
    this.element.classList.toggle("with-key", Boolean(key));
    if (this.#wantsSearch) this.#focusSearch();
    if (!key) return this.pane.close();
    if (key !== this.pane.key) await this.pane.open(key, this.#hits && this.scope.value === "deleted" ? "history" : "value");
    await this.#reveal();
  }

  /** Scroll the tree to the open key. */
  async #reveal() {
    const { key } = this.pane;
    if (!key || this.#hits) return;
    await attempt(() => this.#tree.reveal(key));
    const at = this.rows.find((row) => row.key === key && !row.isBranch);
    if (at >= 0) this.rows.activate(at);
  }

  #go(key) {
    location.hash = key ? `#/keys/${toPath(key)}` : "#/keys";
  }

  /** Return the default prefix for a new key: the directory of the active row. */
  #folder() {
    const key = this.rows.active?.key ?? "";
    return key.slice(0, key.lastIndexOf("/") + 1);
  }

  // -- the list -------------------------------------------------------------------------------------

  #show() {
    const rows = this.#hits ?? this.#tree.rows();
    this.rows.show(rows);
    if (this.#hits) return;
    const all = this.#tree.total;
    if (!may.readRanges().length) this.statusLine.textContent = t("Your user has no permission to read keys. Ask an administrator for a role.");
    else if (this.#tree.root.isOfRanges) this.statusLine.textContent = t("Only the keys that your user can read are shown.");
    else this.statusLine.textContent = rows.length ? count(all, "{n} key", "{n} keys") : t("There are no keys yet.");
  }

  /** Offer the folder operations for the active folder, or for the prefix that is being searched.
   * The bar stays above the tree when no folder is active, so that a click never moves the rows. */
  #showFolderBar() {
    const row = this.rows.active;
    const searched = this.scope.value === "start" && this.#hits?.length ? bytesOf(this.input.value) : "";
    const prefix = this.#hits ? searched : row?.isBranch ? row.key : "";
    this.folderBar.hidden = Boolean(this.#hits) && !prefix;
    if (prefix === this.#barPrefix) return;
    this.#barPrefix = prefix;
    const isReadable = may.read(prefix, endOf(prefix));
    const isFolder = isReadable && prefix !== "";
    const isOwn = isFolder && may.write(prefix, endOf(prefix));
    const act = (work) => () => startAction(work);
    const named = (label) => ({ title: label, "aria-label": label });
    fill(this.folderBar, h("code", { title: show(prefix) }, show(prefix) || t("All keys")), h("div", { class: "bar" },
      button(t("Export"), act(() => exportFolder(prefix)), "", { ...named(t("Export all keys with this prefix")), disabled: !isReadable }),
      isFolder && may.writeSome() && changeButton(t("Copy"), act(() => copyOrRenameFolder(prefix, true)), "", named(t("Copy all keys with this prefix"))),
      isOwn && changeButton(t("Rename"), act(() => copyOrRenameFolder(prefix, false)), "", named(t("Rename all keys with this prefix"))),
      isOwn && changeButton(t("Delete all"), act(() => confirmDeletion(prefix, endOf(prefix))), "danger apart", named(t("Delete all keys with this prefix")))));
  }

  #draw(row) {
    if (row.more || row.earlier) return { content: [h("span", { class: "leaf" }), h("span", { class: "quiet" }, row.more ? t("Loading…") : t("Show earlier keys"))], class: `deep-${Math.min(row.depth, 12)}` };
    const isFresh = this.#fresh.has(row.key);
    const classes = [`deep-${Math.min(row.depth ?? 0, 12)}`, isFresh && "fresh", row.key === this.pane.key && "chosen", row.isBranch && "branch"];
    const about = { class: classes.filter(Boolean).join(" "), title: show(row.key), "aria-selected": String(row.key === this.pane.key) };
    if (this.#hits) {
      return { ...about, content: [h("span", { class: "name" }, this.#marked(row.key)), row.excerpt && h("span", { class: "excerpt" }, this.#marked(row.excerpt, true)),
        row.deletedAt && h("span", { class: "count" }, t("Deleted at revision {revision}", { revision: row.deletedAt.toLocaleString() }))] };
    }
    const name = row.key ? show(row.key.slice(row.parent?.key.length ?? 0)) : rangeName({ key: row.start, end: row.end });
    const content = [row.isBranch ? icon("open") : h("span", { class: "leaf" }), h("span", { class: "name" }, name || "/")];
    if (row.isBranch && row.count) content.push(h("span", { class: "count" }, row.count.toLocaleString()));
    if (isFresh) content.push(h("span", { class: "badge" }, t("changed")));
    return { ...about, content, "aria-level": row.depth + 1, ...(row.isBranch && { "aria-expanded": String(row.open) }) };
  }

  /** Return the text with the search match highlighted. */
  #marked(bytes, isExcerpt = false) {
    const text = show(bytes);
    const at = indexOfText(text, this.input.value);
    if (at < 0 || !this.input.value) return text;
    const end = at + this.input.value.length;
    const start = isExcerpt ? Math.max(0, at - BEFORE_HIT) : 0;
    return [start > 0 && "…", text.slice(start, at), h("mark", {}, text.slice(at, end)), text.slice(end)];
  }

  #choose(row) {
    if (row.more) return;
    if (row.earlier) attempt(() => this.#tree.listFrom(row.earlier, ""));
    else if (!row.isBranch) this.#go(row.key);
    else if (row.open) this.#tree.close(row);
    else attempt(() => this.#tree.open(row));
  }

  #step(row, key) {
    if (row.isBranch && row.open !== (key === "ArrowRight")) return this.#choose(row);
    if (key === "ArrowRight") this.rows.activate(this.rows.find((each) => each === row) + 1);
    else if (row.parent) this.rows.activate(this.rows.find((each) => each === row.parent));
  }

  #near(row) {
    if (row.more && !row.more.loading && row.more.next) attempt(() => this.#tree.load(row.more));
  }

  // -- changes --------------------------------------------------------------------------------------

  async #reload() {
    if (this.#hits) this.#search();
    const { active } = this.rows;
    await Promise.all([this.#tree.begin(this.ranges), this.pane.catchUp()]);
    const at = this.rows.find((row) => row.key === active?.key && row.isBranch === active?.isBranch);
    if (at >= 0) this.rows.activate(at, false);
  }

  #take(changes) {
    for (const change of changes) {
      this.#tree.take(change);
      this.pane.take(change);
      if (change.kind === "PUT" && !change.isPast) this.#fresh.set(change.kv.key, Date.now());
    }
    if (this.#results?.take(changes.filter(({ isPast }) => !isPast))) {
      this.#hits = this.#results.hits;
      this.showCount?.();
    }
    this.#show();
    clearTimeout(this.aging);
    this.aging = setTimeout(() => this.#age(), FRESH_MS);
  }

  #age() {
    for (const [key, since] of this.#fresh) if (Date.now() - since >= FRESH_MS) this.#fresh.delete(key);
    this.#show();
  }

  // -- search ---------------------------------------------------------------------------------------

  /** "/" outside of text fields, or Ctrl+K or Cmd+K anywhere, moves to the search field from any page. */
  #shortcut(event) {
    const hasModifier = event.ctrlKey || event.metaKey;
    const isSlash = event.key === "/" && !hasModifier && !event.target.closest?.("input, textarea, select");
    if (!(isSlash || (hasModifier && event.key === "k")) || document.querySelector("dialog[open]")) return;
    event.preventDefault();
    if (this.input.checkVisibility()) return this.#focusSearch();
    this.#wantsSearch = true;
    this.#go("");
  }

  #focusSearch() {
    this.#wantsSearch = false;
    this.input.focus();
    this.input.select();
  }

  async #search() {
    this.#searching?.abort();
    const stop = (this.#searching = new AbortController());
    const text = bytesOf(this.input.value);
    this.#results = this.showCount = null;
    if (!text && this.scope.value !== "deleted") {
      this.#hits = null;
      return this.#show();
    }
    await new Promise((go) => setTimeout(go, 80)); // debounce typing
    if (stop.signal.aborted) return;
    if (this.scope.value === "deleted") return this.#searchDeleted(stop.signal);
    const started = performance.now();
    const results = (this.#results = new SearchResults(this.scope.value, text));
    let scanned = 0;
    try {
      for (const span of this.#searchRanges(text)) {
        do {
          const page = await search(span, this.scope.value === "start" ? "" : text, this.scope.value === "values", stop.signal);
          const ms = Math.round(performance.now() - started);
          results.add(page.found, page.next);
          span.next = page.next;
          scanned += page.scanned;
          this.#hits = results.hits;
          this.#show();
          this.showCount = () => this.#showMatchCount(results.hits.length, scanned, ms, page.next);
          this.showCount();
        } while (span.next && results.hits.length < HITS_MAX);
      }
    } catch (error) {
      if (error.name !== "AbortError") this.statusLine.textContent = error.message;
    }
    results.finish();
  }

  /** List the most recently deleted keys whose name contains the search text. */
  async #searchDeleted(signal) {
    const text = this.input.value;
    const matches = (key) => indexOfText(textOf(key) ?? show(key), text) >= 0;
    let isCut = false;
    const take = (deletions) => {
      const found = deletions.filter(({ key }) => matches(key)).map(({ key, revision }) => ({ key, deletedAt: revision, depth: 0 }));
      const hits = [...new Map([...this.#hits, ...found].map((hit) => [hit.key, hit])).values()].sort((a, b) => Number(b.deletedAt - a.deletedAt));
      isCut ||= hits.length > HITS_MAX;
      this.#hits = hits.slice(0, HITS_MAX);
      this.#show();
      const number = count(this.#hits.length, "{n} match", "{n} matches");
      this.statusLine.textContent = isCut ? t("Showing the first {hits}; refine the search to see others", { hits: number }) : t("{hits} so far. Compacted history cannot be searched.", { hits: number });
    };
    this.#hits = [];
    take([]);
    if (this.ranges.length) await findDeletions(may.readRanges(), take, signal).catch((error) => (this.statusLine.textContent = error.message));
  }

  #searchRanges(text) {
    if (this.scope.value === "start") return [{ start: text, end: endOf(text) }];
    return this.ranges.map(({ start, end }) => ({ start, end }));
  }

  #showMatchCount(found, scanned, ms, next) {
    const hits = count(found, "{n} match", "{n} matches");
    const isMore = next && found >= HITS_MAX;
    const text = isMore ? t("Showing the first {hits}; refine the search to see others", { hits }) : next ? t("{hits} so far, still searching…", { hits }) : t("{hits} in {ms} ms", { hits, ms });
    fill(this.statusLine, text, " ", scanned ? `(${count(scanned, "{n} key scanned", "{n} keys scanned")})` : "");
  }
}
