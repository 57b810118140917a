// Reads the files that the console can import:
//
//   * the output of `petcd dump`, or only its key lines, also with `key_base64` and `value_base64`
//   * the output of `etcdctl get -w json`: one or more range responses
//   * a single JSON object, such as {"a": "1"}

import { bytesOf, fromBase64 } from "./bytes.js";
import { keyCount } from "./jobs.js";
import { documentsOf, membersOf } from "./json_text.js";
import { t } from "./words.js";

const KEY_FIELDS = ["key", "value", "lease", "key_base64", "value_base64"];
const RESPONSE_FIELDS = ["header", "kvs", "more", "count"];
const KV_FIELDS = ["key", "value", "lease", "create_revision", "mod_revision", "version"];

const isObject = (value) => value !== null && typeof value === "object" && !Array.isArray(value);
const isResponse = ({ header, kvs }) => Array.isArray(kvs) || (isObject(header) && ("revision" in header || "cluster_id" in header));
const hasPart = (fields, name) => name in fields || `${name}_base64` in fields;
/** An object of keys and values can have a key named "key" or "dump" too, so one such field does not make a line of a dump. */
const isDumpLine = (fields) => (hasPart(fields, "key") && hasPart(fields, "value")) || (Number.isInteger(fields.dump) && Number.isInteger(fields.api))
  || ("lease" in fields && "granted" in fields && "remaining" in fields);

/** Parse a file's bytes. Returns {pairs, ttls, warnings}, where `pairs` are {key, value, lease} and
 * `ttls` maps lease IDs to TTLs. Throws an Error that names the first invalid line. */
export function readImport(array) {
  const text = decode(array);
  const file = { pairs: [], ttls: new Map(), warnings: [] };
  const documents = [...documentsOf(text)];
  if (!documents.length) throw new Error(t("The file is empty."));
  let read;
  for (const document of documents) {
    try {
      const fields = JSON.parse(document.text);
      if (!isObject(fields)) throw new Error(t("Expected a JSON object from petcd dump or etcdctl get -w json, or an object of keys and values."));
      read ??= isResponse(fields) ? readResponse : documents.length > 1 || isDumpLine(fields) ? readDumpLine : readObject;
      read(file, fields, document.text);
    } catch (error) {
      const number = text.slice(0, document.start + document.text.search(/\S/)).split(/\r\n|\r|\n/).length;
      const reason = error instanceof SyntaxError ? t("The file is truncated or is not valid JSON ({error}).", { error: error.message }) : error.message;
      throw new Error(t("Line {number}: {reason}", { number, reason }));
    }
  }
  if (file.hasHeader && !file.hasEnd) throw new Error(t("The file is truncated."));
  if (!file.pairs.length) throw new Error(t("The file contains no keys."));
  if (read === readResponse && file.pairs.every(({ value }) => !value)) file.warnings.push(t("All values are empty, as in the output of etcdctl get --keys-only."));
  const pairs = [...new Map(file.pairs.map((kv) => [kv.key, kv])).values()];
  if (pairs.length < file.pairs.length) file.warnings.push(t("The file repeats {number}. The last value is used.", { number: keyCount(file.pairs.length - pairs.length) }));
  return { pairs, ttls: file.ttls, warnings: [...new Set(file.warnings)] };
}

/** Decode UTF-8, with or without a byte-order mark. */
function decode(array) {
  try {
    const text = new TextDecoder("utf-8", { fatal: true }).decode(array);
    if (!text.slice(0, 8).includes("\0")) return text;
  } catch {
    // reported below
  }
  throw new Error(t("The file is not UTF-8 text. Save it as UTF-8."));
}

function readObject(file, _, text) {
  for (const [key, json] of membersOf(text)) addPair(file, utf8(key), utf8(json.startsWith('"') ? JSON.parse(json) : json), "0");
}

function readResponse(file, _, text) {
  // etcdctl writes 64-bit lease IDs as JSON numbers, which JSON.parse would round.
  const response = JSON.parse(text.replace(/("lease"\s*:\s*)(-?\d+)(?=\s*[,}])/g, '$1"$2"'));
  checkFields(response, RESPONSE_FIELDS);
  if (!response.kvs && Number(response.count)) throw new Error(t("The response has a count but no keys. Export the keys without --count-only."));
  if (response.more) file.warnings.push(t("The file was exported with --limit and holds only part of the key range."));
  for (const kv of response.kvs ?? []) {
    checkFields(Object(kv), KV_FIELDS);
    addPair(file, base64(kv?.key ?? ""), base64(kv?.value ?? ""), leaseId(kv?.lease ?? 0));
  }
}

function readDumpLine(file, fields) {
  const hexId = () => leaseId(fields.lease, true);
  if (file.hasEnd && !fields.dump) throw new Error(t("There is data after the end marker."));
  if ("dump" in fields) {
    if (file.hasHeader && !file.hasEnd) throw new Error(t("The file is truncated."));
    if (fields.api === 2) throw new Error(t("The console cannot import a v2 API dump. Use petcd load instead."));
    if (fields.dump !== 1 || fields.api !== 3) throw new Error(t("The header line is not valid. The field dump must be the number 1, and api must be the number 3."));
    Object.assign(file, { hasHeader: true, hasEnd: false });
  } else if (fields.end === true) file.hasEnd = true;
  else if ("granted" in fields) {
    if (!Number.isInteger(fields.granted) || !Number.isInteger(fields.remaining)) throw new Error(t("The TTL of a lease must be an integer."));
    file.ttls.set(hexId(), fields.remaining < 0 ? 0 : Math.max(fields.granted, 1));
  } else {
    checkFields(fields, KEY_FIELDS);
    const part = (name) => (typeof fields[name] === "string" ? utf8(fields[name]) : base64(fields[name]?.base64 ?? fields[`${name}_base64`]));
    const lease = fields.lease ? hexId() : "0";
    if (lease !== "0" && !file.ttls.has(lease)) throw new Error(t("The key's lease is not defined on an earlier line."));
    addPair(file, part("key"), part("value"), lease);
  }
}

function addPair(file, key, value, lease) {
  if (!key) throw new Error(t("A key is empty."));
  file.pairs.push({ key, value, lease });
}

/** An unknown field is an error, because ignoring a misspelled `lease` would make a key permanent. */
function checkFields(fields, known) {
  const name = Object.keys(fields).find((each) => !known.includes(each));
  if (name !== undefined) throw new Error(t("The field {name} is unknown.", { name: JSON.stringify(name.slice(0, 60)) }));
}

function utf8(text) {
  if (/\p{Surrogate}/u.test(text)) throw new Error(t("A string contains an unpaired surrogate. Encode binary data as base64."));
  return bytesOf(text);
}

function base64(text) {
  if (typeof text !== "string") throw new Error(t("A key or value is missing or is not a string."));
  try {
    return fromBase64(text);
  } catch {
    throw new Error(t("A key or value is not valid base64."));
  }
}

/** Return a lease ID as a decimal string. A client that chooses its own lease ID may choose a negative one. */
function leaseId(given, isHex = false) {
  if (typeof given === "number" && !Number.isSafeInteger(given)) throw new Error(t("A lease ID is written as a floating-point number, so its last digits are lost. Import the unmodified output of etcdctl."));
  try {
    const id = isHex ? BigInt(`0x${given.replace(/^-/, "")}`) * (given.startsWith("-") ? -1n : 1n) : BigInt(given);
    if (id === BigInt.asIntN(64, id)) return String(id);
  } catch {
    // reported below
  }
  throw new Error(t("{lease} is not a lease ID.", { lease: JSON.stringify(given) }));
}
