// The fields of dialogs. Each converts its input to a value, or throws an Error that says what to enter.

import { bytesOf, show, textOf } from "./bytes.js";
import { h, labelled, select } from "./dom.js";
import { t } from "./words.js";

/**
 * @template T
 * @typedef {object} Field
 * @property {HTMLElement} element The input with its label.
 * @property {HTMLInputElement} input
 * @property {() => T} read
 */

const TTL_MAX_S = 9_000_000_000; // the limit of etcd's API
const ESCAPE = /\\x([\da-fA-F]{2})|\\u\{([\da-fA-F]{1,6})\}|\\([n\\])|\\|[^\\]+/g;

/**
 * @template T
 * @param {string} label
 * @param {(text: string) => T} parse
 * @param {{hint?: string} & Record<string, unknown>} options The hint, and attributes of the input.
 * @returns {Field<T>}
 */
export function textField(label, parse, { hint = "", ...attributes } = {}) {
  const input = h("input", { type: "text", autocomplete: "off", spellcheck: "false", ...attributes });
  return { element: labelled(label, input, hint), input, read: () => parse(input.value) };
}

/**
 * Return a parser that rejects blank text with `message`, and keeps other text as it was typed.
 * @param {string} message
 * @returns {(text: string) => string}
 */
export const required = (message) => (text) => {
  if (!text.trim()) throw new Error(message);
  return text;
};

/**
 * A field for several lines. Its value is bytes.
 * @param {string} label
 * @returns {Field<string>}
 */
export function valueField(label) {
  const input = h("textarea", { rows: 6, spellcheck: "false" });
  return { element: labelled(label, input), input, read: () => bytesOf(input.value) };
}

/**
 * @param {string} label
 * @param {string[][]} options The value and the text of each option. The first option is the default.
 * @param {Record<string, unknown>} attributes
 * @returns {Field<string>}
 */
export function choiceField(label, options, attributes = {}) {
  const input = select(options, options[0][0], () => {}, attributes);
  return { element: labelled(label, input), input, read: () => input.value };
}

/**
 * @param {string} label
 * @param {boolean} checked
 * @returns {Field<boolean>}
 */
export function checkField(label, checked) {
  const input = h("input", { type: "checkbox", checked });
  return { element: h("label", { class: "check" }, input, " ", label), input, read: () => input.checked };
}

/**
 * The two fields of a new password.
 * @param {string} label
 */
export function newPasswordFields(label) {
  const attributes = { type: "password", autocomplete: "new-password" };
  const password = textField(label, required(t("Enter a password.")), { ...attributes, name: "password" });
  const repeated = textField(t("Repeat the password"), (text) => {
    if (text !== password.input.value) throw new Error(t("The two passwords differ."));
  }, { ...attributes, name: "repeated" });
  return { password, repeated };
}

/**
 * A field for a TTL in seconds. Its value is 0 if it is empty. A number input would also be empty if its text is invalid.
 * @param {string} hint
 */
export const ttlField = (hint = "") => textField(t("TTL in seconds"), (text) => {
  const seconds = Number(text);
  if (!text.trim() || (/^\s*\d+\s*$/.test(text) && seconds > 0 && seconds <= TTL_MAX_S)) return seconds;
  throw new Error(t("Enter the TTL as a whole number of seconds from 1 to {max}, or leave it empty for no expiry.", { max: TTL_MAX_S.toLocaleString("en") }));
}, { hint, name: "ttl", inputmode: "numeric", placeholder: t("no expiry") });

/**
 * A field for the bytes of a key or prefix, which starts with `initial`. Typed text is literal, unless
 * `initial` cannot be shown without escapes. Then every part of the name keeps its bytes when it is edited or moved.
 * @param {string} label
 * @param {string} initial
 * @param {string} hint
 */
export function keyField(label, initial, hint = "") {
  const isEscaped = show(initial) !== textOf(initial);
  const rules = isEscaped ? t("This name has invisible or binary characters, which are shown as escapes. Write a backslash twice.") : "";
  const parse = (/** @type {string} */ text) => {
    if (!text) throw new Error(t("Enter a key name."));
    return isEscaped ? unescaped(text) : bytesOf(text);
  };
  return textField(label, parse, { name: "key", value: show(isEscaped ? initial.replaceAll("\\", "\\\\") : initial), hint: `${rules} ${hint}`.trim() });
}

/** @param {string} text */
function unescaped(text) {
  return text.replace(ESCAPE, (part, byte, point, sign) => {
    if (byte) return String.fromCharCode(parseInt(byte, 16));
    if (sign) return sign === "\\" ? sign : "\n";
    if (!part.startsWith("\\")) return bytesOf(part);
    const code = parseInt(point, 16);
    if (code <= 0x10ffff && String.fromCodePoint(code).isWellFormed()) return bytesOf(String.fromCodePoint(code));
    throw new Error(t("The name has an invalid escape. Write a backslash twice."));
  });
}
