// Display formats for values: text, JSON, YAML, hexadecimal and Kubernetes objects.
//
// A format converts bytes to text, and back if it supports editing. JSON is reformatted token by
// token, which preserves large numbers, key order and duplicate keys.

import { bytesOf, fromHex, textOf, toHex } from "./bytes.js";
import { KUBERNETES, describe } from "./kubernetes.js";
import { t } from "./words.js";

export const FORMATS = {
  text: { name: "Text", read: textOf, write: bytesOf, fault: () => "" },
  json: {
    name: "JSON",
    read: (bytes) => {
      const text = textOf(bytes);
      return text !== null && isFlat(text) && !faultOf(text) ? prettyPrint(text) : text;
    },
    write: (text, before) => {
      const was = textOf(before) ?? "";
      return bytesOf(was.trim() && isFlat(was) && !faultOf(was) && !faultOf(text) ? flatten(text) : text);
    },
    fault: faultOf,
  },
  yaml: { name: "YAML", read: toYaml, fault: () => "" },
  hex: {
    name: "Hex",
    read: toHex,
    write: fromHex,
    fault: (text) => (fromHex(text) === null ? t("Enter pairs of hexadecimal digits (0-9, a-f)") : ""),
  },
  kubernetes: { name: "Kubernetes", read: describe, fault: () => "" },
};

/** Detect the best format for a value. */
export function formatFor(bytes) {
  if (bytes.startsWith(KUBERNETES)) return "kubernetes";
  const text = textOf(bytes);
  if (text === null) return "hex";
  return /^\s*[[{]/.test(text) && !faultOf(text) ? "json" : "text";
}

/** Return the formats that can display a value. */
export const formatsOf = (bytes) =>
  Object.entries(FORMATS)
    .filter(([name, { read }]) => (name === "kubernetes" ? bytes.startsWith(KUBERNETES) : read(bytes) !== null))
    .map(([name, { name: title }]) => [name, title]);

/** Return the JSON syntax error with its position, or "" if the text is valid. */
function faultOf(text) {
  try {
    JSON.parse(text);
    return "";
  } catch (error) {
    return error.message.replace(/^JSON\.parse: /, "");
  }
}

const isFlat = (text) => !text.trim().includes("\n");
const TOKENS = /"(?:[^"\\]|\\.)*"|[{}[\],:]|[^\s{}[\],:"]+/g;

/** Minify JSON. */
const flatten = (text) => (text.match(TOKENS) ?? []).join("");

/** Pretty-print JSON. */
export function prettyPrint(text) {
  const tokens = text.match(TOKENS) ?? [];
  let [depth, out] = [0, ""];
  const line = () => `\n${"  ".repeat(depth)}`;
  tokens.forEach((token, at) => {
    if (token === "{" || token === "[") {
      depth += 1;
      out += "}]".includes(tokens[at + 1]) ? token : token + line();
    } else if (token === "}" || token === "]") {
      depth -= 1;
      out += "{[".includes(tokens[at - 1]) ? token : line() + token;
    } else if (token === ",") out += `,${line()}`;
    else out += token === ":" ? ": " : token;
  });
  return out;
}

/** Convert JSON to YAML for display. Returns null unless the value is a JSON object or array. */
function toYaml(bytes) {
  const text = textOf(bytes);
  if (text === null || !/^\s*[[{]/.test(text) || faultOf(text)) return null;
  const value = JSON.parse(text, (_, part, context) =>
    typeof part === "number" && context ? { number: context.source } : part,
  );
  return yaml(value, "").trimStart();
}

function yaml(value, indent) {
  if (value === null || typeof value !== "object") return ` ${scalar(value)}`;
  if (typeof value.number === "string" && Object.keys(value).length === 1) return ` ${value.number}`;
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
