// Elements and notifications. Strings are always inserted as text, never parsed as HTML.

import { saveFocus } from "./focus.js";
import { t } from "./words.js";

/** Create an element: h("a", {class: "x", onclick: f}, "text", child, ...). */
export function h(tag, attributes = {}, ...children) {
  const element = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) {
    if (name.startsWith("on")) element.addEventListener(name.slice(2), value);
    else if (name in PROPERTIES) element[name] = value;
    else if (value === true) element.setAttribute(name, "");
    else if (value !== false && value != null) element.setAttribute(name, value);
  }
  element.append(...children.flat(9).filter((child) => child != null && child !== false));
  return element;
}
const PROPERTIES = { value: 0, checked: 0, disabled: 0, hidden: 0, selected: 0 };

/** Replace an element's children. If the keyboard focus was on a child, it moves to the equivalent new child. */
export function fill(element, ...children) {
  const nodes = children.flat(9).filter((child) => child != null && child !== false);
  if (nodes.length === element.childNodes.length && nodes.every((node, at) => node === element.childNodes[at])) return element;
  const restoreFocus = saveFocus(element);
  element.replaceChildren(...nodes);
  restoreFocus();
  return element;
}

const PATHS = {
  keys: "M4 6h6M4 12h6M4 18h6M14 6h6M14 12h6M14 18h6",
  cluster: "M12 4a2 2 0 1 0 0 4 2 2 0 0 0 0-4ZM6 16a2 2 0 1 0 0 4 2 2 0 0 0 0-4ZM18 16a2 2 0 1 0 0 4 2 2 0 0 0 0-4ZM11 8l-4 8M13 8l4 8M8 18h8",
  watch: "M3 12h4l3-7 4 14 3-7h4",
  leases: "M12 7v5l3 2M12 3a9 9 0 1 0 0 18 9 9 0 0 0 0-18Z",
  recipes: "M4 7h10M4 12h10M4 17h10M17 9l3 3-3 3",
  overview: "M4 20V10M10 20V4M16 20v-7M21 20H3",
  users: "M12 4a4 4 0 1 0 0 8 4 4 0 0 0 0-8ZM4 20c1-4 4-5 8-5s7 1 8 5",
  audit: "M6 3h9l4 4v14H6ZM9 11h7M9 15h7",
  transfer: "M8 4v14M4 14l4 4 4-4M16 20V6M12 10l4-4 4 4",
  v2: "M3 7a2 2 0 0 1 2-2h4l2 2h8a2 2 0 0 1 2 2v8a2 2 0 0 1-2 2H5a2 2 0 0 1-2-2Z",
  open: "m9 6 6 6-6 6",
  search: "M11 4a7 7 0 1 0 0 14 7 7 0 0 0 0-14ZM16 16l4 4",
  add: "M12 5v14M5 12h14",
  back: "M19 12H5M11 6l-6 6 6 6",
  theme: "M20 14A8 8 0 0 1 10 4a8 8 0 1 0 10 10Z",
  language: "M3 6h10M8 4v2M11 6c-1 4-4 7-8 9M5 9c1 2 3 4 6 5M12 20l4.5-10L21 20M13.5 17h6",
  copy: "M9 9h11v11H9ZM5 15H4V4h11v1",
  lock: "M7 11V8a5 5 0 0 1 10 0v3M5 11h14v9H5Z",
  more: "M12 5v.01M12 12v.01M12 19v.01",
  close: "M6 6l12 12M18 6 6 18",
};

export function icon(name) {
  const svg = document.createElementNS("http://www.w3.org/2000/svg", "svg");
  const path = document.createElementNS(svg.namespaceURI, "path");
  svg.setAttribute("viewBox", "0 0 24 24");
  svg.setAttribute("class", "icon");
  svg.setAttribute("aria-hidden", "true");
  path.setAttribute("d", PATHS[name]);
  svg.append(path);
  return svg;
}

export const button = (text, onclick, kind = "", more = {}) =>
  h("button", { type: "button", class: kind, onclick, ...more }, text);

/** A button that modifies the cluster. It is hidden in read-only mode. */
export const changeButton = (text, onclick, kind = "", more = {}) => button(text, onclick, `${kind} change`, more);

/** A button that modifies the cluster and needs the root role. It is also hidden from other users. */
export const adminButton = (text, onclick, kind = "", more = {}) => changeButton(text, onclick, `${kind} admin`, more);

export const iconButton = (name, title, onclick, more = {}) =>
  h("button", { type: "button", class: "plain", title, "aria-label": title, onclick, ...more }, icon(name));

/** An input with a label above it. */
export const labelled = (name, input, hint = "") =>
  h("label", { class: "field" }, h("span", {}, name), input, hint && h("small", {}, hint));

export const select = (options, value, onchange, more = {}) =>
  h(
    "select",
    { onchange: (event) => onchange(event.target.value), ...more },
    options.map(([key, text]) => h("option", { value: key, selected: key === value }, text)),
  );

let notes;
/** Show a notification. One with an `action` stays until the user closes it, or until the action's
 * function returns something other than false.
 * @param {string} text
 * @param {[string, () => unknown] | null | false} action */
export function note(text, action = null, kind = "") {
  notes ??= document.body.appendChild(h("div", { class: "notes", role: "status" }));
  const one = h("div", { class: `note ${kind}` }, h("span", {}, text),
    action && button(action[0], () => action[1]() === false || one.remove(), "link"),
    iconButton("close", t("Close"), () => one.remove()));
  notes.append(one);
  notes.scrollTop = notes.scrollHeight;
  if (!action) setTimeout(() => one.remove(), kind ? 10000 : 5000);
}

/** Copy text to the clipboard. Without HTTPS, browsers offer only the legacy execCommand API. */
export async function toClipboard(text) {
  try {
    await navigator.clipboard.writeText(text);
  } catch {
    const parent = document.querySelector("dialog[open]") ?? document.body; // text behind a dialog cannot be selected
    const field = parent.appendChild(h("textarea", { value: text }));
    field.select();
    const isDone = document.execCommand("copy");
    field.remove();
    if (!isDone) return note(t("The browser denied access to the clipboard."), null, "bad");
  }
  return note(t("Copied."));
}

/** A shell command with a button that copies it. A refresh can replace the text and keep the button. */
export const commandBox = (text) =>
  h("div", { class: "command" }, h("pre", {}, text), iconButton("copy", t("Copy the command"), (event) => toClipboard(event.currentTarget.previousSibling.textContent)));

/** Run `work`, and show a notification if it fails. */
export async function attempt(work) {
  try {
    return await work();
  } catch (error) {
    if (error.name !== "AbortError") note(error.message, null, "bad");
    return null;
  }
}
