// Shows the progress of an operation on many keys, and reports every key that was not written.

import { show } from "./bytes.js";
import { ask, showModal } from "./dialogs.js";
import { button, fill, h, note } from "./dom.js";
import { count, t } from "./words.js";

const KEYS_LISTED = 200;

export const keyCount = (number) => count(number, "{n} key", "{n} keys");

/** Render a summary that expands to a list of keys. */
export const keyList = (summary, keys) =>
  h("details", { open: keys.length <= 5 }, h("summary", {}, summary),
    h("ul", { class: "names" }, keys.slice(0, KEYS_LISTED).map((key) => h("li", {}, h("code", {}, show(key)))),
      keys.length > KEYS_LISTED && h("li", {}, t("and {n} more", { n: (keys.length - KEYS_LISTED).toLocaleString() }))));

/** Run `work(job)` behind a progress dialog, and return its result. `job.progress(done, all)` updates
 * the dialog, and throws an AbortError if the user has pressed Stop, which also aborts `job.signal`. */
export async function withProgress(title, work) {
  const stopping = new AbortController();
  const stop = () => stopping.abort(new DOMException(t("The operation was stopped."), "AbortError"));
  const [bar, status] = [h("progress", { "aria-label": title }), h("p", { class: "quiet", role: "status" })];
  const { close } = showModal(title, [bar, status, h("div", { class: "answers" }, button(t("Stop"), stop))], { kind: "job", onescape: stop });
  const warn = (event) => event.preventDefault();
  const progress = (done, all, format = null) => {
    stopping.signal.throwIfAborted();
    Object.assign(bar, { max: all || 1, value: done });
    fill(status, t("{written} of {all}", { written: format?.(done) ?? done.toLocaleString(), all: (format ?? keyCount)(all) }));
  };
  addEventListener("beforeunload", warn);
  try {
    return await work({ progress, signal: stopping.signal });
  } finally {
    removeEventListener("beforeunload", warn);
    close();
  }
}

const REASONS = {
  exists: (number) => t("{number} skipped: the key already exists with a different value or lease.", { number }),
  leased: (number) => t("{number} skipped: the existing key has a lease and would become permanent.", { number }),
  expired: (number) => t("{number} skipped: the lease has expired.", { number }),
  changed: (number) => t("{number} skipped: another client made a change in the meantime.", { number }),
  tooLarge: (number) => t("{number} skipped: the value exceeds the server's request size limit.", { number }),
  unknown: (number) => t("{number} may or may not have been written, because the server did not confirm the request.", { number }),
};

/** The outcome of an operation on `total` keys. */
export class Report {
  written = 0;
  same = 0;
  /** Sentences about anything else that the user must know. */
  remarks = [];
  error = null;
  #skipped = new Map();

  constructor(total) {
    this.total = total;
  }

  /** Record that a step was not applied. `reason` is a key of REASONS. */
  skip(reason, { key, source }) {
    if (!this.#skipped.has(reason)) this.#skipped.set(reason, []);
    this.#skipped.get(reason).push(source?.key ?? key);
  }

  /** Render the skipped keys, grouped by reason. */
  details() {
    return [...this.#skipped].map(([reason, keys]) => keyList(REASONS[reason](keyCount(keys.length)), keys));
  }

  /** Show a notification if all keys were written, and otherwise a dialog. After an error, the dialog
   * offers `retry`. Resolves to whether the user chose it. */
  async show(summary, retry) {
    const text = [summary, this.same > 0 && t("{number} already up to date.", { number: keyCount(this.same) })].filter(Boolean).join(" ");
    if (!this.#skipped.size && !this.error && !this.remarks.length) {
      note(text, null, "good");
      return false;
    }
    const left = this.total - this.written - this.same - [...this.#skipped.values()].reduce((sum, keys) => sum + keys.length, 0);
    const body = [h("p", {}, text), this.details(), left > 0 && h("p", {}, t("{number} not processed.", { number: keyCount(left) })),
      this.remarks.map((remark) => h("p", {}, remark)), this.error && h("p", { class: "fault", role: "alert" }, this.error.message)];
    const answers = this.error ? [{ text: t("Continue"), kind: "primary", value: true }] : [];
    if (!(await ask({ title: this.error ? t("The operation did not finish") : t("Some keys need your attention"), body, answers, cancelText: t("Close") }))) return false;
    await retry();
    return true;
  }
}
