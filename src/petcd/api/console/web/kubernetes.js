// Decodes Kubernetes values, which are a magic prefix followed by protobuf, into YAML like that of
// `kubectl get -o yaml`. A field that kubernetes_fields.js does not know is shown by its number.

import { textOf, toBase64, toHex } from "./bytes.js";
import { parseJson } from "./integers.js";
import { KINDS, MESSAGES } from "./kubernetes_fields.js";

export const KUBERNETES = "k8s\0";
const DEPTH_MAX = 10; // of nested messages without a schema
const UNKNOWN_KIND = "1:metadata:ObjectMeta";

// -- protobuf -------------------------------------------------------------------------------------

/** Parse a protobuf message into [number, value] pairs. A value is a BigInt or bytes. Returns null if the message is invalid. */
function fieldsOf(bytes) {
  if (typeof bytes !== "string") return null;
  const fields = [];
  let at = 0;
  const varint = () => {
    let [value, factor] = [0n, 1n];
    for (;;) {
      if (at >= bytes.length || factor > 1n << 63n) throw new RangeError();
      const byte = BigInt(bytes.charCodeAt(at++));
      value += (byte & 127n) * factor;
      if (byte < 128n) return value;
      factor <<= 7n;
    }
  };
  const take = (length) => {
    if (at + length > bytes.length) throw new RangeError();
    at += length;
    return bytes.slice(at - length, at);
  };
  try {
    while (at < bytes.length) {
      const tag = Number(varint());
      if (tag < 8 || tag >= 2 ** 32) return null;
      const read = { 0: varint, 1: () => take(8), 2: () => take(Number(varint())), 5: () => take(4) }[tag & 7];
      if (!read) return null;
      fields.push([tag >>> 3, read()]);
    }
  } catch {
    return null;
  }
  return fields;
}

const first = (fields, number) => fields?.find(([each]) => each === number)?.[1];

// -- decoding -------------------------------------------------------------------------------------
// A decoded value is a Map, an array, a string, a BigInt, a number, a boolean or null. A decoder returns
// undefined if the bytes do not fit its type.

const integer = (value) => (typeof value === "bigint" ? BigInt.asIntN(64, value) : undefined);
const text = (value) => (typeof value === "string" ? textOf(value) ?? undefined : undefined);

function time(fields, hasMicroseconds) {
  if (!fields.length) return null;
  const date = new Date(Number(integer(first(fields, 1) ?? 0n)) * 1000);
  if (Number.isNaN(date.getTime())) return undefined;
  const microseconds = String(Math.floor(Number(first(fields, 2) ?? 0) / 1000)).padStart(6, "0");
  return date.toISOString().replace(/\.\d+Z$/, hasMicroseconds ? `.${microseconds}Z` : "Z");
}

function embeddedJson(fields) {
  try {
    return parseJson(text(first(fields, 1) ?? "null"), (part) => (part && typeof part === "object" && !Array.isArray(part) ? new Map(Object.entries(part)) : part));
  } catch {
    return undefined;
  }
}

const SCALARS = {
  string: text,
  int: integer,
  bool: (value) => (typeof value === "bigint" ? value !== 0n : undefined),
  bytes: (value) => (typeof value === "string" ? toBase64(value) : undefined),
};

/** Messages that are shown as a single value. */
const BUILT_IN = {
  Time: (fields) => time(fields, false),
  MicroTime: (fields) => time(fields, true),
  Quantity: (fields) => text(first(fields, 1)),
  IntOrString: (fields) => (first(fields, 1) ? text(first(fields, 3)) : integer(first(fields, 2) ?? 0n)),
  FieldsV1: embeddedJson,
  RawExtension: embeddedJson,
};

const schemas = new Map();

/** Parse a message's entry of MESSAGES into a Map from field numbers to descriptions. */
function schemaOf(notation) {
  if (!schemas.has(notation)) {
    const fields = [...notation.matchAll(/(\d+):([^:\s]*):([[{]?)(\w+)(!?)/g)];
    schemas.set(notation, new Map(fields.map(([, number, name, shape, type, zero]) => [Number(number), { name, shape, type, showsZero: Boolean(zero) }])));
  }
  return schemas.get(notation);
}

function decode(value, type) {
  if (type in SCALARS) return SCALARS[type](value);
  const fields = fieldsOf(value);
  if (!fields) return undefined;
  return type in BUILT_IN ? BUILT_IN[type](fields) : message(fields, MESSAGES[type]);
}

/** Add a field that the schema describes to `object`. Returns false if the value does not fit the description. */
function addKnown(object, { name, shape, type, showsZero }, encoded) {
  const entry = shape === "{" ? fieldsOf(encoded) : null;
  const key = entry && text(first(entry, 1) ?? "");
  if (shape === "{" && typeof key !== "string") return false;
  const value = decode(entry ? first(entry, 2) ?? (type === "int" ? 0n : "") : encoded, type);
  if (value === undefined) return false;
  if (shape && !object.has(name)) object.set(name, entry ? new Map() : []);
  if (entry) object.get(name).set(key, value);
  else if (shape) object.get(name).push(value);
  else if (!name) value.forEach((part, inner) => object.set(typeof inner === "number" ? `${type}.${inner}` : inner, part));
  else if (value || showsZero) object.set(name, value); // Kubernetes stores unset fields as zero
  return true;
}

function message(fields, notation, depth = 0) {
  const [schema, object, unknown] = [schemaOf(notation), new Map(), new Map()];
  for (const [number, value] of fields) {
    if (schema.has(number) && addKnown(object, schema.get(number), value)) continue;
    if (!unknown.has(number)) unknown.set(number, []);
    unknown.get(number).push(guess(value, depth));
  }
  unknown.forEach((values, number) => object.set(number, values.length > 1 ? values : values[0]));
  return object;
}

/** Decode a value without a schema: as text if it is printable, or else as a message, or else as hexadecimal. */
function guess(value, depth) {
  if (typeof value !== "string") return integer(value);
  if (textOf(value) !== null && !/[\x00-\x1f]/.test(value)) return textOf(value);
  const fields = depth < DEPTH_MAX && fieldsOf(value);
  return fields ? message(fields, "", depth + 1) : textOf(value) ?? toHex(value).replaceAll("\n", " ");
}

// -- YAML -----------------------------------------------------------------------------------------

const PLAIN = /^[A-Za-z_/](?:[: ]?[\w./@-])*$/;
const RESERVED = /^(true|false|null|yes|no|on|off|y|n)$/i;
const INVISIBLE = /[\p{C}\p{Zl}\p{Zp}]/gu;

function scalar(value) {
  if (typeof value !== "string") return String(value);
  if (PLAIN.test(value) && !RESERVED.test(value)) return value;
  return JSON.stringify(value).replace(INVISIBLE, (sign) => {
    const code = sign.codePointAt(0).toString(16);
    return code.length > 4 ? `\\U${code.padStart(8, "0")}` : `\\u${code.padStart(4, "0")}`;
  });
}

/** Whether a text has several lines and can be written as a literal block, such as a file in a ConfigMap. */
const isBlock = (value) => typeof value === "string" && /^\S/.test(value) && value.includes("\n") && !value.endsWith("\n\n") && value.replace(/[\n\t]/g, "").search(INVISIBLE) < 0;

/** Return the YAML of a value that follows a key or a dash. Nested lines start with `indent`. */
function yaml(value, indent) {
  if (isBlock(value)) return ` ${value.endsWith("\n") ? "|" : "|-"}${value.replace(/\n$/, "").split("\n").map((line) => `\n${indent}${line}`).join("")}`;
  const deeper = `${indent}  `;
  if (Array.isArray(value)) return value.map((part) => `\n${indent}-${yaml(part, deeper).replace(/^\n +/, " ")}`).join("") || " []";
  if (value instanceof Map) return [...value].map(([name, part]) => `\n${indent}${scalar(name)}:${yaml(part, deeper)}`).join("") || " {}";
  return ` ${scalar(value)}`;
}

/** Format a Kubernetes object as YAML. Returns null for any other value. */
export function describe(bytes) {
  if (!bytes.startsWith(KUBERNETES)) return null;
  const envelope = fieldsOf(bytes.slice(KUBERNETES.length));
  const type = fieldsOf(first(envelope, 1));
  if (!type) return toHex(bytes);
  const [apiVersion, kind, raw] = [text(first(type, 1)) ?? "", text(first(type, 2)) ?? "", first(envelope, 2) ?? ""];
  const fields = fieldsOf(raw);
  const body = fields ? message(fields, MESSAGES[KINDS[`${apiVersion} ${kind}`]] ?? UNKNOWN_KIND) : [["raw", guess(raw, 0)]];
  return `${yaml(new Map([["apiVersion", apiVersion], ["kind", kind], ...body]), "").slice(1)}\n`;
}
