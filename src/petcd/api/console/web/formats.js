// Display formats for values: text, JSON, YAML, hexadecimal and Kubernetes objects.
//
//   read(bytes)          returns the text to show, or null if the format cannot show the value
//   write(text, before)  returns the bytes of an edited text; a read-only format has no `write`
//   check(text)          returns a syntax error or "", or a promise of it that fails if the check fails
//   syntax               selects the syntax highlighting

import { call } from "./api.js";
import { bytesOf, fromHex, textOf, toBase64, toHex } from "./bytes.js";
import { flatten, jsonError, prettyPrint } from "./json_text.js";
import { KUBERNETES, describe } from "./kubernetes.js";
import { t } from "./words.js";

export const FORMATS = {
  text: { name: t("Text"), read: textOf, write: bytesOf },
  json: { name: "JSON", syntax: "json", read: readJson, write: writeJson, check: jsonError },
  yaml: { name: "YAML", syntax: "yaml", read: textOf, write: bytesOf, check: yamlError },
  jsonAsYaml: { name: t("JSON as YAML"), syntax: "yaml", read: toYaml },
  hex: {
    name: "Hex",
    read: toHex,
    write: fromHex,
    check: (text) => (fromHex(text) === null ? t("Enter pairs of hexadecimal digits (0-9, a-f)") : ""),
  },
  kubernetes: { name: "Kubernetes", syntax: "yaml", read: describe },
};

/** Return a value as text for a diff. */
export const diffText = (bytes) => readJson(bytes) ?? toHex(bytes);

/** Detect the best format for a value, from its content and from the extension of its key. */
export function formatFor(key, bytes) {
  if (bytes.startsWith(KUBERNETES)) return "kubernetes";
  const text = textOf(bytes);
  if (text === null) return "hex";
  if (/\.ya?ml$/i.test(key)) return "yaml";
  if (/\.json$/i.test(key) || /^\s*(\[\s*)?\{\s*"/.test(text) || (/^\s*[[{]/.test(text) && !jsonError(text))) return "json";
  return looksLikeYaml(text) ? "yaml" : "text";
}

/** Whether a text has several lines, and starts with a document marker or with two mapping or list entries. */
function looksLikeYaml(text) {
  const [first, second] = text.slice(0, 4096).split(/[\r\n]+/).filter((line) => !/^\s*(#|$)/.test(line));
  const entry = /^\s*(- |["']?[\w./-]+["']?:(\s|$))/;
  return Boolean(second) && (first.trim() === "---" || (entry.test(first) && entry.test(second)));
}

/** Return the formats that can display a value. */
export const formatsOf = (bytes) =>
  Object.entries(FORMATS)
    .filter(([name, { read }]) => (name === "kubernetes" ? bytes.startsWith(KUBERNETES) : read(bytes) !== null))
    .map(([name, { name: title }]) => [name, title]);

export const uncheckedWarning = (error) => t("The syntax could not be checked: {error}", { error: error.message });

/** Return a warning if a value is not valid in the format `name` or cannot be checked, or "" otherwise. */
export async function syntaxWarning(name, bytes) {
  if (name !== "json" && name !== "yaml") return "";
  const text = textOf(bytes);
  try {
    const error = text === null ? t("The value is not UTF-8 text") : await FORMATS[name].check(text);
    return error && t("This value is not valid {format}: {error}", { format: FORMATS[name].name, error });
  } catch (error) {
    return uncheckedWarning(error);
  }
}

const isFlatJson = (text) => !/[\r\n]/.test(text.trim()) && !jsonError(text);

/** JSON that is stored on one line is shown indented. */
function readJson(bytes) {
  const text = textOf(bytes);
  return text !== null && isFlatJson(text) ? prettyPrint(text) : text;
}

/** JSON that was stored on one line is saved on one line, with the same spacing. */
function writeJson(text, before) {
  const was = textOf(before) ?? "";
  if (!isFlatJson(was) || jsonError(text)) return bytesOf(text);
  const space = was.trim() !== flatten(was) && was.trim() === flatten(was, " ") ? " " : "";
  const isUnchanged = flatten(text) === flatten(was);
  return bytesOf((isUnchanged ? was.trimEnd() : flatten(text, space)) + text.slice(text.trimEnd().length));
}

/** Return the first YAML syntax error, or "". The server parses the text. `options` are those of `call`. */
async function yamlError(text, options) {
  const { reason, line, column } = await call("console/api/check-yaml", { value: toBase64(bytesOf(text)) }, options);
  return reason ? t("{reason} (line {line}, column {column})", { reason, line, column }) : "";
}

/** Convert JSON to YAML for display. Returns null unless the value is a JSON object or array. */
function toYaml(bytes) {
  const text = textOf(bytes);
  if (text === null || !/^\s*[[{]/.test(text) || jsonError(text)) return null;
  const value = JSON.parse(text, (_, part, context) =>
    typeof part === "number" && context ? Symbol(context.source) : part,
  );
  return yaml(value, "").trimStart();
}

function yaml(value, indent) {
  if (typeof value === "symbol") return ` ${value.description}`; // a number, as it was written
  if (value === null || typeof value !== "object") return ` ${scalar(value)}`;
  const deeper = `${indent}  `;
  if (Array.isArray(value)) {
    return value.length ? value.map((part) => `\n${indent}-${yaml(part, deeper).replace(/^\n\s+/, " ")}`).join("") : " []";
  }
  const parts = Object.entries(value);
  return parts.length ? parts.map(([name, part]) => `\n${indent}${scalar(name)}:${yaml(part, deeper)}`).join("") : " {}";
}

const isPlain = /^[A-Za-z_/.][\w ./@-]*(?<! )$/;
const isOther = /^(true|false|null|yes|no|on|off|y|n|~|\.inf|\.nan)$/i;
const scalar = (value) =>
  typeof value === "string" && isPlain.test(value) && !isOther.test(value) ? value : JSON.stringify(value);
