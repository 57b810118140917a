// The key editor: shows a value in several formats, and shows a diff before saving.
//
//   base     the key-value pair that the edit started from; saving requires it to be unchanged
//   latest   the latest known key-value pair in the cluster, or null if the key was deleted
//   draft    the editor's content, stored in sessionStorage on every keystroke until it is saved
//   lease    the lease of the version that the draft came from; a recreated key is attached to it

import { get, read, timeToLive, write } from "./api.js";
import { isLeaseAlive } from "./batches.js";
import { fromBase64, show, size, textOf, toBase64 } from "./bytes.js";
import { showDiff } from "./diff.js";
import { ask, attempt, button, changeButton, fill, h, iconButton, note, select, toClipboard } from "./dom.js";
import { confirmDeletion } from "./folders.js";
import { FORMATS, diffText, formatFor, formatsOf, syntaxWarning, uncheckedWarning } from "./formats.js";
import { highlighted } from "./highlight.js";
import { showHistory } from "./history.js";
import { largest, toJson } from "./integers.js";
import { prettyPrint } from "./json_text.js";
import { copyOrRename, setTimeToLive } from "./key_actions.js";
import { endingNames, endingsLike } from "./line_endings.js";
import { mode } from "./mode.js";
import { may } from "./permissions.js";
import { duration, t } from "./words.js";

const CHECK_DELAY_MS = 150;

/** Seconds by which a v2 key's lease outlives its TTL. 0 if the key was last written through the v3 API. */
const graceOf = ({ lease, revision }) => (BigInt(lease) === ((0x7632n << 48n) | revision) ? 60 : 0);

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

  get #isWritable() {
    return !mode.isReadOnly && may.write(this.key);
  }

  /** Open a key. `tab` is "value" or "history". */
  async open(key, tab = "value") {
    Object.assign(this, { key, latest: null, base: null, draft: null, isReading: true, readAt: 0n, missed: null });
    let kv, revision;
    try {
      ({ kvs: [kv = null], revision } = await read(key));
    } catch (error) {
      return this.key === key && this.#drawFault(error);
    }
    if (this.key !== key) return;
    Object.assign(this, { isReading: false, readAt: revision });
    if (this.missed?.kv.revision > revision) kv = this.missed.kind === "DELETE" ? null : this.missed.kv;
    Object.assign(this, { base: kv, latest: kv, draft: kv?.value ?? null, lease: kv?.lease ?? "0", expires: null, tab });
    await this.#findDraft(kv);
    this.format = this.#formatOfDraft();
    this.#draw();
    this.#fetchExpiry();
  }

  close() {
    this.key = null;
    this.historyShown?.abort();
    fill(this.element, h("div", { class: "empty" }, h("p", {}, t("Select a key to view its value."))));
  }

  /** Restore the draft from before the page was reloaded or another key was opened. */
  async #findDraft(kv) {
    const saved = JSON.parse(sessionStorage.getItem(`draft ${toBase64(this.key)}`) ?? "null");
    if (!saved) return;
    Object.assign(this, { draft: fromBase64(saved.value), lease: kv?.lease ?? saved.lease ?? "0" });
    const revision = BigInt(saved.revision);
    if (revision === (kv?.revision ?? 0n)) return;
    const before = revision ? await get(this.key, revision).catch(() => null) : null;
    this.base = before ?? { key: this.key, value: "", lease: "0", version: 0n, created: 0n, revision };
  }

  #savedDraft() {
    return toJson({ revision: this.base?.revision ?? 0n, value: toBase64(this.draft), lease: this.lease });
  }

  /** An invalid draft may no longer look like JSON or YAML, so fall back on the stored value's format. */
  #formatOfDraft() {
    const [own, stored] = [this.draft, this.base?.value].map((value) => formatFor(this.key, value ?? ""));
    return own === "text" && FORMATS[stored].write && FORMATS[stored].syntax ? stored : own;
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
    if (kv.key !== this.key || kv.revision <= largest([this.readAt, this.latest?.revision ?? 0n])) return;
    if (this.isReading) {
      this.missed = { kind, kv };
      return;
    }
    const isClean = !this.isDirty;
    this.latest = kind === "DELETE" ? null : kv;
    if (this.latest) this.lease = kv.lease;
    if (isClean && this.latest) {
      const isNew = this.draft === null;
      Object.assign(this, { base: kv, draft: kv.value, expires: null });
      if (isNew) this.format = this.#formatOfDraft();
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
    const { kvs: [kv], revision } = await read(key);
    if (kv) this.take({ kind: "PUT", kv });
    else if (latest && latest === this.latest) this.take({ kind: "DELETE", kv: { key, revision } });
  }

  // -- drawing --------------------------------------------------------------------------------------

  #draw() {
    this.historyShown?.abort();
    this.historyShown = new AbortController();
    const tabs = [["value", t("Value")], ["history", t("History")]].map(([name, text]) =>
      h("button", { type: "button", role: "tab", "aria-selected": String(name === this.tab), onclick: () => { this.tab = name; this.#draw(); } }, text));
    this.notice = h("div", { class: "notice", role: "status", hidden: true });
    fill(this.element,
      this.#head(),
      this.notice,
      h("div", { class: "tabs", role: "tablist" }, tabs),
      this.tab === "history" ? showHistory(this.key, this.latest, (kv) => this.#restore(kv), this.historyShown.signal)
        : this.draft === null ? this.#nothing() : this.#editor());
    this.#drawNotice();
    this.#showExpiry();
  }

  #nothing() {
    const create = () => {
      Object.assign(this, { draft: "", base: null, lease: "0" });
      this.#draw();
    };
    return h("div", { class: "empty" }, h("p", {}, t("This key does not exist. If it was deleted, its earlier values are under History.")),
      may.write(this.key) && changeButton(t("Create key"), create, "primary"));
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
    const remove = async ({ key }) => (await confirmDeletion(key)) && this.leave();
    const isOwn = may.write(this.key);
    const actions = this.latest && [
      isOwn && changeButton(t("Set TTL"), act(setTimeToLive)), isOwn && changeButton(t("Rename"), act(copyOrRename(false))),
      may.writeSome() && changeButton(t("Copy"), act(copyOrRename(true))), isOwn && changeButton(t("Delete key"), act(remove), "danger"),
    ];
    return [this.#title(), h("div", { class: "facts" }, facts, this.expiry), h("div", { class: "actions" }, actions)];
  }

  #editor() {
    if (FORMATS[this.format].read(this.draft) === null) this.format = this.#formatOfDraft();
    const format = FORMATS[this.format];
    const text = format.read(this.draft);
    const isText = format.write && this.format !== "hex";
    const endings = isText ? endingNames(textOf(this.draft)) : [];
    // One-line JSON is shown indented, so the stored value decides the line endings, not the text shown.
    this.withEndings = endingsLike(isText ? textOf(this.draft) : "");
    this.input = h("textarea", {
      class: "value", spellcheck: "false", autocomplete: "off", wrap: "off", "aria-label": t("Value"),
      readonly: !format.write || !this.#isWritable, oninput: () => this.#typed(), onkeydown: (event) => this.#key(event), value: text,
    });
    this.fault = h("span", { class: "fault", role: "status" });
    this.save = changeButton(t("Save…"), () => attempt(() => this.#save()), "primary", { title: "Ctrl S", hidden: !may.write(this.key) });
    this.discard = button(t("Discard"), () => this.#discard());
    const choose = (name) => { this.format = name; this.#draw(); };
    const indent = () => {
      if (FORMATS.json.check(this.input.value)) return;
      this.input.value = prettyPrint(this.input.value);
      this.input.dispatchEvent(new Event("input"));
    };
    this.#showState();
    return h("div", { class: "editor" },
      h("div", { class: "bar" },
        select(formatsOf(this.draft), this.format, choose, { "aria-label": t("Format") }),
        this.format === "json" && may.write(this.key) && changeButton(t("Pretty-print"), indent),
        iconButton("copy", t("Copy the value to the clipboard"), () => toClipboard(this.withEndings(this.input.value))),
        endings.some((name) => name !== "LF") && h("span", { class: "quiet endings" }, t("Line endings: {names}", { names: endings.join(", ") }))),
      highlighted(this.input, format.syntax),
      h("div", { class: "bar end" }, this.fault, this.discard, this.save));
  }

  #key(event) {
    if ((event.ctrlKey || event.metaKey) && event.key === "s") {
      event.preventDefault();
      if (!this.save.disabled && this.#isWritable) attempt(() => this.#save());
    }
  }

  #typed() {
    const bytes = FORMATS[this.format].write(this.withEndings(this.input.value), this.base?.value ?? "");
    if (bytes !== null) this.draft = bytes;
    this.#keepDraft();
    this.#showState();
  }

  #showState() {
    const { check } = FORMATS[this.format];
    const { input, fault } = this;
    const showFault = async () => {
      const { value } = input;
      const error = await Promise.resolve(check(value, { isBackground: true })).catch(uncheckedWarning);
      if (value === input.value) fault.textContent = error;
    };
    clearTimeout(this.checking);
    if (check) this.checking = setTimeout(() => attempt(showFault), CHECK_DELAY_MS);
    this.save.disabled = !(this.isDirty || !this.base) || (this.format === "hex" && Boolean(check(input.value)));
    this.discard.disabled = !this.isDirty;
    this.discard.hidden = mode.isReadOnly && !this.isDirty;
  }

  #drawNotice() {
    if (!this.notice) return;
    const isChanged = (this.latest?.revision ?? 0n) !== (this.base?.revision ?? 0n);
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
    this.expiry.textContent = this.expires ? t("expires in {time} unless its lease is renewed", { time: duration(left) }) : "";
  }

  // -- writing --------------------------------------------------------------------------------------

  async #save() {
    const { base, draft } = this;
    const lease = base ? "0" : this.lease;
    // Switching to the text or hex view does not turn off validation.
    const format = FORMATS[this.format].syntax && FORMATS[this.format].write ? this.format : formatFor(this.key, base?.value ?? draft);
    const invalid = await syntaxWarning(format, draft);
    const isExpired = lease !== "0" && !(await isLeaseAlive(lease));
    const warnings = [invalid, isExpired && t("This key had a lease, which has expired. If you recreate the key, it will never expire, and a lock would be held forever.")].filter(Boolean);
    const body = h("div", { class: "plan" }, warnings.map((warning) => h("p", { class: "notice", role: "alert" }, warning)),
      lease !== "0" && !isExpired && h("p", {}, t("The new key has the same lease, and is deleted when that lease expires.")),
      showDiff(base && diffText(base.value), diffText(draft)));
    const verb = isExpired ? t("Create without a lease") : invalid ? t("Write anyway") : t("Write");
    const answer = [verb, warnings.length ? "danger" : "primary", () => this.#write(base, isExpired ? "0" : lease)];
    const isDone = await ask(base ? t("Write this change?") : t("Create this key?"), body, [answer], { wide: true });
    if (isDone === "changed") await this.#resolveConflict();
  }

  /** Save the draft if the key still matches `base`. `lease` applies only to a new key. Returns "changed" on a conflict. */
  async #write(base, lease = "0") {
    const value = this.draft;
    const outcome = await write(this.key, value, { revision: base?.revision ?? 0n, lease, keepLease: Boolean(base) });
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
    Object.assign(this, { base: kv, latest: kv, draft: kv?.value ?? null, lease: kv?.lease ?? "0", expires: null });
    this.#draw();
    this.#fetchExpiry();
    note(t("Saved at revision {revision}.", { revision: kv?.revision ?? "?" }), null, "good");
  }

  /** Resolve a conflict: show both changes and let the user choose. */
  async #resolveConflict() {
    this.#drawNotice();
    const theirs = this.latest;
    if (!theirs) return;
    const body = h("div", {},
      h("h3", {}, t("Changes by the other client")), showDiff(diffText(this.base?.value ?? ""), diffText(theirs.value)),
      h("h3", {}, t("Your version compared with the current value")), showDiff(diffText(theirs.value), diffText(this.draft)));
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

  /** Load an older version into the editor. It is saved like any other edit. */
  #restore({ value, lease }) {
    Object.assign(this, { draft: value, lease: this.latest?.lease ?? lease, tab: "value", format: formatFor(this.key, value) });
    this.#keepDraft();
    this.#draw();
  }
}
