// The dialogs of all pages.
//
// A dialog validates its fields (fields.js), turns their values into an action (action.js), and runs
// it. While the action runs, the dialog cannot be edited or closed. While the action is unconfirmed,
// the dialog offers only to repeat that same action.

import { Action, Conflict, Unconfirmed, messageOf } from "./action.js";
import { attempt, button, h, note } from "./dom.js";
import { mayHaveApplied } from "./errors.js";
import { saveFocus } from "./focus.js";
import { t } from "./words.js";

/** @import { Steps } from "./action.js" */
/** @import { Field } from "./fields.js" */

/**
 * A button of a dialog. It has either an `action` or a `value`. If either throws, the dialog stays
 * open with its input and shows the error.
 * @typedef {object} Answer
 * @property {string} text
 * @property {"primary" | "danger" | ""} [kind]
 * @property {(values: any) => Steps<any> | Promise<Steps<any>>} [action] Returns the change to make, and makes none itself.
 * @property {unknown} [value] The dialog's result, or a function that computes it from the values of the fields.
 */

/**
 * @typedef {object} Question
 * @property {string} title
 * @property {unknown} [body] The elements before the fields.
 * @property {Record<string, Field<unknown>>} [fields] A hidden field is not validated, and has no value.
 * @property {unknown} [footer] The elements after the fields.
 * @property {Answer[]} [answers] The Enter key chooses the last answer.
 * @property {() => void} [oninput] Called at the start, and after each edit of a field.
 * @property {boolean} [closesOnConflict] Whether a Conflict becomes the dialog's result.
 * @property {string} [cancelText] Replaces "Cancel" if closing the dialog cancels nothing.
 * @property {boolean} [wide]
 */

const root = document.documentElement;

/**
 * Run the reads and dialogs that a button starts, and show a notification if they fail. Only one such
 * sequence runs at a time, so a second click does nothing. Returns whether `work` has started.
 * @param {() => unknown} work
 */
export function startAction(work) {
  if (root.hasAttribute("data-busy")) return false;
  root.toggleAttribute("data-busy", true);
  attempt(work).finally(() => root.removeAttribute("data-busy"));
  return true;
}

/**
 * Show a modal dialog that stays open until `close` is called.
 * @param {string} title
 * @param {unknown} content
 * @param {{kind: string, onescape: () => void}} options
 * @returns {{element: HTMLDialogElement, close: () => void}}
 */
export function showModal(title, content, { kind, onescape }) {
  const restoreFocus = saveFocus(document.body); // the page can be redrawn while the dialog is open
  const element = h("dialog", { class: kind, "aria-label": title }, h("h2", {}, title), content);
  element.addEventListener("cancel", (/** @type {Event} */ event) => {
    event.preventDefault();
    onescape();
  });
  // Browsers close a dialog at the second press of Escape, whatever the page does.
  element.addEventListener("close", () => element.isConnected && element.showModal());
  // The double click or the held key that opened the dialog must not also answer it.
  element.addEventListener("click", (/** @type {MouseEvent} */ event) => {
    if (event.detail < 2 || !(event.target instanceof HTMLButtonElement)) return;
    event.preventDefault();
    event.stopPropagation();
  }, { capture: true });
  element.addEventListener("keydown", (/** @type {KeyboardEvent} */ event) => {
    if (event.repeat && event.key === "Enter" && !(event.target instanceof HTMLTextAreaElement)) event.preventDefault();
  });
  document.body.append(element);
  element.showModal();
  const close = () => {
    element.close();
    element.remove();
    restoreFocus();
  };
  return { element, close };
}

/**
 * Show a dialog. Resolves to the chosen answer's value or to the result of its action, and to null if
 * the user cancels. An action without a result gives true.
 * @param {Question} question
 * @returns {Promise<any>}
 */
export const ask = (question) => new Promise((resolve) => new Dialog(question, resolve));

/**
 * A paragraph that states a risk.
 * @param {string} text
 */
export const warning = (text) => h("p", { class: "notice", role: "alert" }, text);

class Dialog {
  #question;
  #resolve;
  #modal;
  #inputs;
  #buttons;
  #cancel = button("", () => this.#dismiss());
  #fault = h("p", { class: "fault", role: "alert", hidden: true });
  #isRunning = false;
  /** @type {{answer: Answer, action: Action<unknown>} | null} */
  #unconfirmed = null;

  /**
   * @param {Question} question
   * @param {(result: unknown) => void} resolve
   */
  constructor(question, resolve) {
    const { title, body, fields = {}, footer, answers = [], oninput = () => {}, wide } = question;
    this.#question = question;
    this.#resolve = resolve;
    this.#buttons = new Map(answers.map((answer) =>
      [answer, button("", () => this.#choose(answer), answer.kind, { type: answer === answers.at(-1) ? "submit" : "button" })]));
    this.#inputs = h("fieldset", { oninput, onchange: oninput }, Object.values(fields).map(({ element }) => element));
    const form = h("form", { novalidate: true, onsubmit: (/** @type {Event} */ event) => event.preventDefault() },
      h("div", { class: "plan" }, body), this.#inputs, footer, this.#fault, h("div", { class: "answers" }, this.#cancel, [...this.#buttons.values()]));
    oninput();
    this.#draw();
    this.#modal = showModal(title, form, { kind: wide ? "wide" : "", onescape: () => this.#dismiss() });
    // A second press of Enter must not confirm a destructive action.
    (form.querySelector("input, textarea, select, [type=submit]:not(.danger)") ?? this.#cancel).focus();
  }

  #draw() {
    const repeated = this.#unconfirmed?.answer;
    this.#inputs.disabled = this.#isRunning || Boolean(repeated);
    this.#cancel.disabled = this.#isRunning;
    this.#cancel.textContent = this.#question.cancelText ?? (this.#buttons.size && !repeated ? t("Cancel") : t("Close"));
    for (const [answer, element] of this.#buttons) {
      element.textContent = answer === repeated ? t("Try again") : answer.text;
      element.disabled = this.#isRunning;
      element.hidden = Boolean(repeated) && answer !== repeated;
    }
  }

  /** @param {string} text */
  #showFault(text) {
    this.#fault.textContent = text;
    this.#fault.hidden = !text;
    this.#fault.scrollIntoView({ block: "nearest" });
  }

  /** Return the values of the fields, or null after showing the first invalid field. */
  #readFields() {
    /** @type {Record<string, unknown>} */
    const values = {};
    for (const [name, { element, input, read }] of Object.entries(this.#question.fields ?? {})) {
      input.ariaInvalid = null;
      try {
        if (!element.hidden) values[name] = read();
      } catch (error) {
        this.#showFault(messageOf(error));
        input.ariaInvalid = "true";
        input.focus();
        return null;
      }
    }
    return values;
  }

  /** @param {Answer} answer */
  async #choose(answer) {
    const values = !this.#isRunning && this.#readFields();
    if (!values) return;
    const restoreFocus = saveFocus(this.#modal.element);
    this.#isRunning = true;
    this.#showFault("");
    this.#draw();
    try {
      this.#end((await this.#run(answer, values)) ?? true);
    } catch (error) {
      if (error instanceof Conflict && this.#question.closesOnConflict) return this.#end(error);
      if (!(error instanceof Unconfirmed)) this.#unconfirmed = null;
      this.#isRunning = false;
      this.#draw();
      restoreFocus();
      this.#showFault(messageOf(error));
    }
  }

  /**
   * @param {Answer} answer
   * @param {Record<string, unknown>} values
   */
  async #run(answer, values) {
    if (!answer.action) return typeof answer.value === "function" ? answer.value(values) : answer.value;
    const action = this.#unconfirmed?.action ?? new Action(await prepare(answer.action, values));
    try {
      return await action.run((error) => this.#showFault(`${messageOf(error)} ${t("Checking whether the change was applied…")}`));
    } catch (error) {
      if (error instanceof Unconfirmed) this.#unconfirmed = { answer, action };
      throw error;
    }
  }

  #dismiss() {
    if (this.#isRunning) return;
    if (this.#unconfirmed) offerCheck(this.#question.title, this.#unconfirmed.action, t("The server has not confirmed this change."));
    this.#end(null);
  }

  /** @param {unknown} result */
  #end(result) {
    this.#modal.close();
    this.#resolve(result);
  }
}

/**
 * Return the steps of an action. The reads that this needs can fail like a write, but change nothing.
 * @param {NonNullable<Answer["action"]>} action
 * @param {Record<string, unknown>} values
 */
async function prepare(action, values) {
  try {
    return await action(values);
  } catch (error) {
    throw mayHaveApplied(error) ? new Error(`${messageOf(error)} ${t("Nothing was changed.")}`, { cause: error }) : error;
  }
}

/**
 * Keep an unconfirmed action on the page, so that its result, such as an Undo, is not lost with its dialog.
 * @param {string} title
 * @param {Action<unknown>} action
 * @param {string} text
 */
function offerCheck(title, action, text) {
  const check = () => action.confirm().then(
    () => note(t("“{title}”: {text}", { title, text: t("The change was applied.") }), null, "good"),
    (error) => offerCheck(title, action, messageOf(error)));
  note(t("“{title}”: {text}", { title, text }), [t("Check again"), () => startAction(check)], "bad");
}
