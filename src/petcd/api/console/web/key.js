// The key editor: shows a value in several formats, and shows a diff before saving.
//
//   base     the key-value pair that the edit started from; saving requires it to be unchanged
//   latest   the latest known key-value pair in the cluster, or null if the key was deleted
//   draft    the editor's content, stored in drafts.js on every keystroke until it is saved
//   lease    the lease of the version that the draft came from; a recreated key is attached to it
//   leftover the value of a key that was deleted while it had no edits; it can be saved, but is no edit
//
// The user can type or open another key while a request is pending. A dialog therefore works on an
// edit, {key, value, base}, which is copied from the pane before the first request.

import { get, read } from "./api.js";
import { isLeaseAlive } from "./batches.js";
import { show, size, textOf } from "./bytes.js";
import { ask, startAction, warning } from "./dialogs.js";
import { showDiff } from "./diff.js";
import { attempt, button, changeButton, fill, h, iconButton, note, select, toClipboard } from "./dom.js";
import { drafts } from "./drafts.js";
import { confirmDeletion } from "./folders.js";
import { FORMATS, diffText, formatFor, formatsOf, syntaxWarning, uncheckedWarning } from "./formats.js";
import { highlighted } from "./highlight.js";
import { showHistory } from "./history.js";
import { largest } from "./integers.js";
import { prettyPrint } from "./json_text.js";
import { copyOrRename, keyName, setTimeToLive } from "./key_actions.js";
import { KeyConflict, putSteps } from "./key_writes.js";
import { leaseLink, leaseTime } from "./lease_times.js";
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
    mode.listen(() => this.key !== null && !this.isReading && this.#draw());
  }

  get isDirty() {
    return this.key !== null && this.draft !== (this.base?.value ?? null) && (this.base !== null || this.draft !== this.leftover);
  }

  get #isWritable() {
    return !mode.isReadOnly && may.write(this.key);
  }

  /** Open a key. `tab` is "value" or "history". */
  async open(key, tab = "value") {
    Object.assign(this, { key, latest: null, base: null, draft: null, isReading: true, readAt: 0n, missed: null, leftover: null });
    this.element.inert = true; // It still shows the previous key.
    let kv, revision;
    try {
      ({ kvs: [kv = null], revision } = await read(key));
    } catch (error) {
      return this.key === key && this.#drawFault(error);
    }
    if (this.key !== key) return;
    Object.assign(this, { isReading: false, readAt: revision });
    if (this.missed?.kv.revision > revision) kv = this.missed.kind === "DELETE" ? null : this.missed.kv;
    Object.assign(this, { base: kv, latest: kv, draft: kv?.value ?? null, lease: kv?.lease ?? "0", tab });
    await this.#findDraft(kv);
    if (this.key !== key) return;
    this.format = this.#formatOfDraft();
    this.#draw();
  }

  close() {
    this.key = null;
    this.element.inert = false;
    this.historyShown?.abort();
    fill(this.element, h("div", { class: "empty" }, h("p", {}, t("Select a key to view its value."))));
  }

  /** Restore the draft from before the page was reloaded or another key was opened. */
  async #findDraft(kv) {
    const { key } = this;
    const saved = drafts.get(key);
    if (!saved) return;
    const { value, revision, lease } = saved;
    Object.assign(this, { draft: value, lease: kv?.lease ?? lease });
    if (revision === (kv?.revision ?? 0n)) return;
    const before = revision ? await get(key, revision).catch(() => null) : null;
    if (this.key === key) this.base = before ?? { key, value: "", lease: "0", version: 0n, created: 0n, revision };
  }

  #shows(key) {
    return this.key === key && !this.isReading;
  }

  /** An invalid draft may no longer look like JSON or YAML, so fall back on the stored value's format. */
  #formatOfDraft() {
    const [own, stored] = [this.draft, this.base?.value].map((value) => formatFor(this.key, value ?? ""));
    return own === "text" && FORMATS[stored].write && FORMATS[stored].syntax ? stored : own;
  }

  #keepDraft() {
    if (this.isDirty) drafts.set(this.key, { value: this.draft, revision: this.base?.revision ?? 0n, lease: this.lease });
    else drafts.remove(this.key);
  }

  /** Apply a watch event if it concerns this key. */
  take({ kind, kv }) {
    if (kv.key !== this.key || kv.revision <= largest([this.readAt, this.latest?.revision ?? 0n])) return;
    if (this.isReading) {
      this.missed = { kind, kv };
      return;
    }
    const isClean = !this.isDirty;
    this.readAt = kv.revision;
    this.latest = kind === "DELETE" ? null : kv;
    this.leftover = isClean && !this.latest ? this.draft : null;
    if (this.latest) this.lease = kv.lease;
    if (isClean && this.latest) {
      const isNew = this.draft === null;
      Object.assign(this, { base: kv, draft: kv.value });
      if (isNew) this.format = this.#formatOfDraft();
      this.#draw();
      this.element.classList.remove("fresh");
      void this.element.offsetWidth; // force a reflow to restart the animation
      this.element.classList.add("fresh");
    } else {
      this.#drawNotice();
    }
  }

  /** Reread the key, because watch events may have been missed. After a restore, its revision can be lower. */
  async catchUp() {
    const { key } = this;
    if (key === null) return;
    if (this.isReading) return this.open(key, this.tab);
    const { kvs: [kv], revision } = await read(key, "", {}, { isBackground: true });
    if (!this.#shows(key)) return;
    if (kv?.revision !== this.latest?.revision || kv?.value !== this.latest?.value) {
      Object.assign(this, { readAt: 0n, latest: null });
      this.take(kv ? { kind: "PUT", kv } : { kind: "DELETE", kv: { key, revision } });
    }
    this.readAt = revision;
  }

  // -- drawing --------------------------------------------------------------------------------------

  #draw() {
    this.element.inert = false;
    this.historyShown?.abort();
    this.historyShown = new AbortController();
    const tabs = [["value", t("Value")], ["history", t("History")]].map(([name, text]) =>
      h("button", { type: "button", role: "tab", "aria-selected": String(name === this.tab), onclick: () => { this.tab = name; this.#draw(); } }, text));
    this.notice = h("div", { class: "notice", role: "status", hidden: true });
    fill(this.element,
      this.#head(),
      this.notice,
      h("div", { class: "tabs", role: "tablist" }, tabs),
      this.tab === "history" ? showHistory(this.key, this.latest, (kv) => startAction(() => this.#restore(kv)), this.historyShown.signal)
        : this.draft === null ? this.#nothing() : this.#editor());
    this.#drawNotice();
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
    this.element.inert = false;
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
    const act = (action) => () => startAction(() => action(this.latest ?? kv, this));
    const remove = async ({ key }) => (await confirmDeletion(key)) && this.key === key && this.leave();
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
    this.save = changeButton(t("Save…"), () => startAction(() => this.#save()), "primary", { title: "Ctrl S", hidden: !may.write(this.key) });
    this.discard = button(t("Discard"), () => this.#discard(this.key));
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
      if (!this.save.disabled && this.#isWritable) startAction(() => this.#save());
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
    this.#showExpiry();
    const isChanged = (this.latest?.revision ?? 0n) !== (this.base?.revision ?? 0n);
    this.notice.hidden = !isChanged;
    if (!isChanged) return;
    const text = this.latest
      ? t("Another client changed this key at revision {revision}. Your edits are preserved.", { revision: this.latest.revision })
      : t("This key has been deleted. Saving will recreate it.");
    if (!this.latest) this.base = null;
    fill(this.notice, h("span", {}, text), this.latest && button(t("Compare"), () => startAction(() => this.#resolveConflict(this.#edit(), this.latest)), "link"));
    if (this.save) this.#showState();
  }

  // -- time to live ---------------------------------------------------------------------------------

  #showExpiry() {
    const { expiry, latest } = this;
    if (!latest || latest.lease === "0") return fill(expiry);
    const text = (left) => t("expires in {time} unless its lease is renewed", { time: duration(Math.max(0, left - graceOf(latest))) });
    return fill(expiry, leaseLink(latest.lease), " ", leaseTime(latest.lease, text));
  }

  // -- writing --------------------------------------------------------------------------------------

  #edit() {
    return { key: this.key, value: this.draft, base: this.base };
  }

  async #save() {
    const edit = this.#edit();
    const { key, value, base } = edit;
    const lease = base ? "0" : this.lease;
    // Switching to the text or hex view does not turn off validation.
    const format = FORMATS[this.format].syntax && FORMATS[this.format].write ? this.format : formatFor(key, base?.value ?? value);
    const invalid = await syntaxWarning(format, value);
    const isExpired = lease !== "0" && !(await isLeaseAlive(lease));
    const warnings = [invalid, isExpired && t("This key had a lease, which has expired. If you recreate the key, it will never expire, and a lock would be held forever.")].filter(Boolean);
    const body = [keyName(key), warnings.map(warning),
      lease !== "0" && !isExpired && h("p", {}, t("The new key has the same lease, and is deleted when that lease expires.")),
      showDiff(base && diffText(base.value), diffText(value))];
    const text = isExpired ? t("Create without a lease") : invalid ? t("Write anyway") : t("Write");
    const action = () => this.#writeSteps(base ? edit : { ...edit, lease: isExpired ? "0" : lease });
    const title = base ? t("Write this change?") : t("Create this key?");
    const outcome = await ask({ title, body, answers: [{ text, kind: warnings.length ? "danger" : "primary", action }], wide: true, closesOnConflict: true });
    if (outcome instanceof KeyConflict) await this.#handleConflict(edit, outcome);
  }

  async #writeSteps(write) {
    const report = (kv) => {
      this.written(kv, write.base);
      note(t("Saved at revision {revision}.", { revision: kv.revision }), null, "good");
    };
    return { ...(await putSteps(write)), report };
  }

  /** Show that the console has replaced `before` with `kv`. Whatever was typed since remains a draft. */
  written(kv, before) {
    const draft = this.#shows(kv.key) ? { value: this.draft, revision: this.base?.revision ?? 0n } : drafts.get(kv.key);
    this.take({ kind: "PUT", kv });
    if (draft?.value === kv.value || draft?.revision === (before?.revision ?? 0n)) this.#rebase(kv);
  }

  /** Let the draft of a key continue from `kv`, so that saving it replaces that version. */
  #rebase(kv) {
    if (!this.#shows(kv.key)) {
      const draft = drafts.get(kv.key);
      return draft && (draft.value === kv.value ? drafts.remove(kv.key) : drafts.set(kv.key, { ...draft, revision: kv.revision }));
    }
    this.base = kv;
    if (!this.isDirty && this.latest) Object.assign(this, { base: this.latest, draft: this.latest.value });
    this.#keepDraft();
    this.#draw();
  }

  async #handleConflict(edit, { current, revision }) {
    this.take(current ? { kind: "PUT", kv: current } : { kind: "DELETE", kv: { key: edit.key, revision } });
    if (!current) return note(t("Nothing was written, because another client has deleted this key. Your edits are preserved."), null, "bad");
    if (current.value !== edit.value) return this.#resolveConflict(edit, current);
    this.#rebase(current);
    note(t("Nothing was written, because the key already has this value."), null, "good");
  }

  /** Resolve a conflict with the version `theirs`: show both changes and let the user choose. */
  async #resolveConflict(edit, theirs) {
    const body = h("div", {}, keyName(edit.key),
      h("h3", {}, t("Changes by the other client")), showDiff(diffText(edit.base?.value ?? ""), diffText(theirs.value)),
      h("h3", {}, t("Your version compared with the current value")), showDiff(diffText(theirs.value), diffText(edit.value)));
    const answers = [
      { text: t("Discard my changes"), value: "discard" },
      { text: t("Overwrite"), kind: "danger", action: () => this.#writeSteps({ ...edit, base: theirs }) },
      { text: t("Continue editing"), kind: "primary", value: "edit" },
    ];
    const choice = await ask({ title: t("Another client changed this key"), body, answers, wide: true, closesOnConflict: true });
    if (choice instanceof KeyConflict) await this.#handleConflict(edit, choice);
    else if (choice === "discard") this.#discard(edit.key);
    else if (choice === "edit") this.#rebase(theirs);
  }

  #discard(key) {
    if (this.#shows(key)) this.#keepDraft();
    const saved = drafts.get(key);
    const undo = async () => {
      if (!(await mayReplaceDraft(key, saved.value))) return;
      drafts.set(key, saved);
      if (this.key === key) this.open(key);
      else this.go(key); // the user has opened another key
    };
    drafts.remove(key);
    if (this.#shows(key)) {
      Object.assign(this, { base: this.latest, draft: this.latest?.value ?? null });
      this.#draw();
    }
    note(t("Changes to {key} discarded.", { key: show(key) }), saved && [t("Undo"), () => startAction(undo)]);
  }

  /** Load an older version into the editor. It is saved like any other edit. */
  async #restore({ key, value, lease }) {
    if (!(await mayReplaceDraft(key, value)) || !this.#shows(key)) return;
    Object.assign(this, { draft: value, lease: this.latest?.lease ?? lease, tab: "value", format: formatFor(key, value) });
    this.#keepDraft();
    this.#draw();
  }
}

/** Resolve to whether `value` may replace the unsaved edits of a key. */
async function mayReplaceDraft(key, value) {
  const draft = drafts.get(key);
  if (!draft || draft.value === value) return true;
  const body = [keyName(key), warning(t("This key has unsaved edits, which would be lost.")), showDiff(diffText(draft.value), diffText(value))];
  return ask({ title: t("Replace your unsaved edits?"), body, answers: [{ text: t("Replace"), kind: "danger", value: true }], wide: true });
}
