// The key editor: shows a value in several formats, and shows a diff before saving.
//
//   base     the key-value pair that the edit started from; saving requires it to be unchanged
//   latest   the latest known key-value pair in the cluster, or null if the key was deleted
//   draft    the editor's content, stored in sessionStorage on every keystroke until it is saved

import { get, timeToLive, write } from "./api.js";
import { fromBase64, show, size, textOf, toBase64 } from "./bytes.js";
import { showDiff } from "./diff.js";
import { ask, attempt, button, changeButton, fill, h, iconButton, note, select, toClipboard } from "./dom.js";
import { FORMATS, formatFor, formatsOf, prettyPrint } from "./formats.js";
import { showHistory } from "./history.js";
import { copyOrRename, removeKeys, setTimeToLive } from "./key_actions.js";
import { mode } from "./mode.js";
import { count, t } from "./words.js";

const readable = (bytes) => FORMATS.json.read(bytes) ?? FORMATS.hex.read(bytes);

/** Seconds by which a v2 key's lease outlives its TTL. 0 if the key was last written through the v3 API. */
const graceOf = ({ lease, revision }) => (BigInt(lease) === (0x7632n << 48n) + BigInt(revision) ? 60 : 0);

export class KeyPane {
  element = h("section", { class: "pane", "aria-label": t("Key") });
  key = null;

  /** `leave()` returns to the list, and `go(key)` opens another key. */
  constructor({ leave, go }) {
    Object.assign(this, { leave, go });
    addEventListener("beforeunload", (event) => this.isDirty && event.preventDefault());
    setInterval(() => this.#showExpiry(), 1000);
    mode.listen(() => this.key !== null && !this.isReading && this.#draw());
  }

  get isDirty() {
    return this.key !== null && this.draft !== (this.base?.value ?? null);
  }

  async open(key) {
    Object.assign(this, { key, latest: null, base: null, draft: null, isReading: true, missed: null });
    let kv;
    try {
      kv = await get(key);
    } catch (error) {
      return this.key === key && this.#drawFault(error);
    }
    if (this.key !== key) return;
    this.isReading = false;
    if (this.missed?.kv.revision > (kv?.revision ?? 0)) kv = this.missed.kind === "DELETE" ? null : this.missed.kv;
    Object.assign(this, { base: kv, latest: kv, draft: kv?.value ?? null, expires: null, tab: "value" });
    await this.#findDraft(kv);
    this.format = formatFor(this.draft ?? "");
    this.#draw();
    this.#fetchExpiry();
  }

  close() {
    this.key = null;
    fill(this.element, h("div", { class: "empty" }, h("p", {}, t("Select a key to view its value."))));
  }

  /** Restore the draft from before the page was reloaded or another key was opened. */
  async #findDraft(kv) {
    const saved = JSON.parse(sessionStorage.getItem(`draft ${toBase64(this.key)}`) ?? "null");
    if (!saved) return;
    this.draft = fromBase64(saved.value);
    if (saved.revision === (kv?.revision ?? 0)) return;
    const before = saved.revision ? await get(this.key, saved.revision).catch(() => null) : null;
    this.base = before ?? { key: this.key, value: "", lease: "0", version: 0, created: 0, revision: saved.revision };
  }

  #savedDraft() {
    return JSON.stringify({ revision: this.base?.revision ?? 0, value: toBase64(this.draft) });
  }

  #keepDraft() {
    const name = `draft ${toBase64(this.key)}`;
    if (!this.isDirty) return sessionStorage.removeItem(name);
    try {
      sessionStorage.setItem(name, this.#savedDraft());
    } catch {
      // The draft exceeds the storage quota. It stays in the editor, and leaving the page prompts first.
    }
  }

  /** Apply a watch event if it concerns this key. */
  take({ kind, kv }) {
    if (kv.key !== this.key || kv.revision <= (this.latest?.revision ?? 0)) return;
    if (this.isReading) {
      this.missed = { kind, kv };
      return;
    }
    const isClean = !this.isDirty;
    this.latest = kind === "DELETE" ? null : kv;
    if (isClean && this.latest) {
      Object.assign(this, { base: kv, draft: kv.value });
      this.#draw();
      this.element.classList.remove("fresh");
      void this.element.offsetWidth; // force a reflow to restart the animation
      this.element.classList.add("fresh");
      this.#fetchExpiry();
    } else {
      this.#drawNotice();
    }
  }

  /** Reread the key, because watch events may have been missed. */
  async catchUp() {
    const { key, latest } = this;
    if (key === null) return;
    const kv = await get(key);
    if (kv) this.take({ kind: "PUT", kv });
    else if (latest && latest === this.latest) this.take({ kind: "DELETE", kv: { key, revision: latest.revision + 1 } });
  }

  // -- drawing --------------------------------------------------------------------------------------

  #draw() {
    if (this.draft === null) return this.#drawNothing();
    const tabs = [["value", t("Value")], ["history", t("History")]].map(([name, text]) =>
      h("button", { type: "button", role: "tab", "aria-selected": String(name === this.tab), onclick: () => { this.tab = name; this.#draw(); } }, text));
    this.notice = h("div", { class: "notice", role: "status", hidden: true });
    fill(this.element,
      this.#head(),
      this.notice,
      h("div", { class: "tabs", role: "tablist" }, tabs),
      this.tab === "value" ? this.#editor() : showHistory(this.latest ?? this.base, (value) => this.#restore(value)));
    this.#drawNotice();
    this.#showExpiry();
  }

  #drawNothing() {
    fill(this.element, this.#title(),
      h("div", { class: "empty" }, h("p", {}, t("This key does not exist or has been deleted.")),
        changeButton(t("Create key"), () => { this.draft = ""; this.base = null; this.#draw(); }, "primary")));
  }

  #drawFault(error) {
    fill(this.element, this.#title(), h("div", { class: "empty" }, h("p", {}, error.message), button(t("Try again"), () => this.open(this.key), "primary")));
  }

  #title() {
    return h("header", {}, iconButton("back", t("Back to the list"), this.leave, { class: "plain back" }),
      h("h2", { class: "key" }, show(this.key)),
      iconButton("copy", t("Copy the key name to the clipboard"), () => toClipboard(textOf(this.key) ?? show(this.key))));
  }

  #head() {
    const kv = this.latest ?? this.base;
    this.expiry = h("span", { class: "expiry" });
    const facts = kv && [
      [t("version"), kv.version], [t("mod revision"), kv.revision], [t("create revision"), kv.created], [t("size"), size(kv.value.length)],
    ].map(([name, value]) => h("span", {}, `${name} `, h("b", {}, value.toLocaleString())));
    const act = (action) => () => attempt(() => action(kv, this));
    const actions = this.latest && [
      changeButton(t("Set TTL"), act(setTimeToLive)), changeButton(t("Rename"), act(copyOrRename(false))),
      changeButton(t("Copy"), act(copyOrRename(true))), changeButton(t("Delete"), act(removeKeys), "danger"),
    ];
    return [this.#title(), h("div", { class: "facts" }, facts, this.expiry), h("div", { class: "actions" }, actions)];
  }

  #editor() {
    const format = FORMATS[this.format];
    const text = format.read(this.draft);
    this.input = h("textarea", {
      class: "value", spellcheck: "false", autocomplete: "off", wrap: "off", "aria-label": t("Value"),
      readonly: !format.write || mode.isReadOnly, oninput: () => this.#typed(), onkeydown: (event) => this.#key(event), value: text,
    });
    this.fault = h("span", { class: "fault", role: "status" });
    this.save = changeButton(t("Save…"), () => this.#save(), "primary", { title: "Ctrl S" });
    this.discard = button(t("Discard"), () => this.#discard());
    const choose = (name) => { this.format = name; this.#draw(); };
    this.#showState();
    return h("div", { class: "editor" },
      h("div", { class: "bar" },
        select(formatsOf(this.draft), this.format, choose, { "aria-label": t("Format") }),
        this.format === "json" && changeButton(t("Pretty-print"), () => { this.input.value = prettyPrint(this.input.value); this.#typed(); }),
        iconButton("copy", t("Copy the value to the clipboard"), () => toClipboard(this.input.value)),
        this.fault),
      this.input,
      h("div", { class: "bar end" }, this.discard, this.save));
  }

  #key(event) {
    if ((event.ctrlKey || event.metaKey) && event.key === "s") {
      event.preventDefault();
      if (!this.save.disabled && !mode.isReadOnly) this.#save();
    }
  }

  #typed() {
    const bytes = FORMATS[this.format].write(this.input.value, this.base?.value ?? "");
    if (bytes !== null) this.draft = bytes;
    this.#keepDraft();
    this.#showState();
  }

  #showState() {
    const fault = FORMATS[this.format].fault(this.input.value);
    this.fault.textContent = fault;
    this.save.disabled = !(this.isDirty || !this.base) || (this.format === "hex" && Boolean(fault));
    this.discard.disabled = !this.isDirty;
    this.discard.hidden = mode.isReadOnly && !this.isDirty;
  }

  #drawNotice() {
    if (!this.notice) return;
    const isChanged = (this.latest?.revision ?? 0) !== (this.base?.revision ?? 0);
    this.notice.hidden = !isChanged;
    if (!isChanged) return;
    const text = this.latest
      ? t("Another client changed this key at revision {revision}. Your edits are preserved.", { revision: this.latest.revision })
      : t("This key has been deleted. Saving will recreate it.");
    if (!this.latest) this.base = null;
    fill(this.notice, h("span", {}, text), this.latest && button(t("Compare"), () => this.#resolveConflict(), "link"));
    if (this.save) this.#showState();
  }

  // -- time to live ---------------------------------------------------------------------------------

  async #fetchExpiry() {
    const { key, latest } = this;
    if (!latest || latest.lease === "0") return;
    const { TTL = "-1" } = await timeToLive(latest.lease).catch(() => ({}));
    if (this.key !== key) return;
    this.expires = Date.now() + (Number(TTL) - graceOf(latest)) * 1000;
    this.#showExpiry();
  }

  #showExpiry() {
    if (!this.expiry) return;
    const left = Math.max(0, Math.round((this.expires - Date.now()) / 1000));
    this.expiry.textContent = this.expires ? t("expires in {time} unless its lease is renewed", { time: count(left, "{n} second", "{n} seconds") }) : "";
  }

  // -- writing --------------------------------------------------------------------------------------

  async #save() {
    const difference = showDiff(readable(this.base?.value ?? ""), readable(this.draft));
    const title = this.base ? t("Write this change?") : t("Create this key?");
    const isDone = await ask(title, difference, [[t("Write"), "primary", () => this.#write(this.base)]], { wide: true });
    if (isDone === "changed") await this.#resolveConflict();
  }

  /** Save the draft if the key still matches `base`. Returns "changed" on a conflict. */
  async #write(base) {
    const value = this.draft;
    const outcome = await write(this.key, value, { revision: base?.revision ?? 0, keepLease: Boolean(base) });
    // If the stored value equals the draft, an earlier attempt succeeded and its response was lost.
    const isThere = outcome.written || outcome.there?.value === value;
    if (!isThere) {
      this.latest = outcome.there;
      return "changed";
    }
    await this.#written();
    return "written";
  }

  async #written() {
    sessionStorage.removeItem(`draft ${toBase64(this.key)}`);
    const kv = await get(this.key);
    Object.assign(this, { base: kv, latest: kv, draft: kv?.value ?? null });
    this.#draw();
    note(t("Saved at revision {revision}.", { revision: kv?.revision ?? "?" }), null, "good");
  }

  /** Resolve a conflict: show both changes and let the user choose. */
  async #resolveConflict() {
    this.#drawNotice();
    const theirs = this.latest;
    if (!theirs) return;
    const body = h("div", {},
      h("h3", {}, t("Changes by the other client")), showDiff(readable(this.base?.value ?? ""), readable(theirs.value)),
      h("h3", {}, t("Your version compared with the current value")), showDiff(readable(theirs.value), readable(this.draft)));
    const choice = await ask(t("Another client changed this key"), body, [
      [t("Discard my changes"), "", "theirs"],
      [t("Overwrite"), "danger", () => this.#write(theirs)],
      [t("Continue editing"), "primary", "edit"],
    ], { wide: true });
    if (choice === "changed") return this.#resolveConflict();
    if (choice === "theirs") return this.#discard();
    if (choice === "edit") this.base = theirs;
    if (choice === "edit") this.#keepDraft();
    if (choice === "edit") this.#draw();
  }

  #discard() {
    const { key } = this;
    const saved = this.#savedDraft();
    const undo = () => {
      sessionStorage.setItem(`draft ${toBase64(key)}`, saved);
      if (this.key === key) this.open(key);
      else this.go(key); // the user has opened another key
    };
    Object.assign(this, { base: this.latest, draft: this.latest?.value ?? null });
    this.#keepDraft();
    this.#draw();
    note(t("Changes discarded."), [t("Undo"), undo]);
  }

  /** Load an older value into the editor. It is saved like any other edit. */
  #restore(value) {
    Object.assign(this, { draft: value, tab: "value", format: formatFor(value) });
    this.#keepDraft();
    this.#draw();
  }
}
