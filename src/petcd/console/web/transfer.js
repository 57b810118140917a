// Exports and imports keys in the format of `petcd dump` and `petcd load` (docs/getting-
// started/keys.md).
//
// Import also accepts key lines without a header, the fields `key_base64` and `value_base64`, and a
// single JSON object such as {"a": "1"}.

import { createAll, get, grant, pages, read, timeToLive, write } from "./api.js";
import { bytesOf, endOf, fromBase64, textOf, toBase64 } from "./bytes.js";
import { ask, attempt, button, h, labelled, note, select } from "./dom.js";
import { count, t } from "./words.js";

const keys = (number) => count(number, "{n} key", "{n} keys");

export class TransferPage {
  constructor() {
    this.start = h("input", { type: "text", placeholder: "/config/", autocomplete: "off", spellcheck: "false" });
    this.file = h("input", { type: "file", accept: ".jsonl,.json,.txt" });
    this.existing = select([["keep", t("Keep the current value")], ["replace", t("Overwrite with the value from the file")]], "keep", () => null);
    this.statusLine = h("p", { class: "quiet", role: "status" });
    this.element = h("div", { class: "page narrow" },
      h("header", { class: "bar" }, h("h1", {}, t("Import and export"))),
      h("section", { class: "card" }, h("h2", {}, t("Export")), labelled(t("Key prefix"), this.start, t("Leave empty for all keys.")),
        h("div", { class: "actions" }, button(t("Save as a file"), () => attempt(() => this.#export()), "primary")), this.statusLine),
      h("section", { class: "card change" }, h("h2", {}, t("Import")), labelled(t("File"), this.file), labelled(t("If a key already exists"), this.existing),
        h("div", { class: "actions" }, button(t("Preview changes"), () => attempt(() => this.#import()), "primary"))));
  }

  async #export() {
    const start = bytesOf(this.start.value);
    const end = endOf(start);
    const { count: all, revision } = await read(start, end, { count_only: true });
    const parts = [line({ dump: 1, api: 3, revision, time: `${new Date().toISOString().slice(0, 19)}Z` })];
    const leases = new Set(["0"]);
    let written = 0;
    for await (const { kvs } of pages(start, end, revision)) {
      const fresh = [...new Set(kvs.map(({ lease }) => lease))].filter((lease) => !leases.has(lease));
      parts.push(...(await Promise.all(fresh.map(leaseLine))), ...kvs.map(keyLine));
      fresh.forEach((lease) => leases.add(lease));
      written += kvs.length;
      this.statusLine.textContent = t("{written} of {all}", { written: written.toLocaleString(), all: keys(all) });
    }
    parts.push(line({ end: true }));
    const link = h("a", { href: URL.createObjectURL(new Blob(parts)), download: `keys-at-${revision}.jsonl` });
    link.click();
    URL.revokeObjectURL(link.href);
  }

  async #import() {
    const [file] = this.file.files;
    if (!file) throw new Error(t("Choose a file first."));
    const pairs = parse(await file.text());
    const others = [];
    const fresh = [];
    for (const pair of pairs) {
      const there = await get(pair.key);
      if (!there) fresh.push(pair);
      else if (there.value !== pair.value) others.push({ ...pair, there });
    }
    const isReplacing = this.existing.value === "replace";
    const rows = [t("{number} to create", { number: keys(fresh.length) }), isReplacing ? t("{number} to overwrite", { number: keys(others.length) }) : t("{number} to skip (existing value differs)", { number: keys(others.length) }),
      t("{number} already up to date", { number: keys(pairs.length - fresh.length - others.length) })];
    const load = async () => {
      const leases = new Map(); // granted with their full TTL; leases from an earlier attempt may have expired
      for (const { lease } of fresh) if (lease && !leases.has(lease)) leases.set(lease, await grant(lease.granted));
      let done = await createAll(fresh.map((pair) => ({ ...pair, lease: leases.get(pair.lease) })));
      for (const { key, value, there } of isReplacing ? others : []) {
        done += (await write(key, value, { revision: there.revision, keepLease: true })).written ? 1 : 0;
      }
      note(t("{number} written.", { number: keys(done) }), null, "good");
    };
    await ask(t("Import this file?"), h("ul", {}, rows.map((text) => h("li", {}, text))), [[t("Import"), "primary", load]]);
  }
}

const line = (fields) => `${JSON.stringify(fields)}\n`;
const data = (bytes) => textOf(bytes) ?? { base64: toBase64(bytes) };
const keyLine = ({ key, value, lease }) => line({ key: data(key), value: data(value), ...(lease !== "0" && { lease: BigInt(lease).toString(16) }) });

async function leaseLine(lease) {
  const { TTL = 0, grantedTTL = 0 } = await timeToLive(lease);
  return line({ lease: BigInt(lease).toString(16), granted: Number(grantedTTL), remaining: Number(TTL) });
}

/** Parse the key-value pairs in a file. Throws an Error with the number of the first invalid line. */
function parse(text) {
  const lines = text.replace(/^\ufeff/, "").split(/\r?\n/);
  const whole = attemptJson(text);
  if (whole && typeof whole === "object" && !Array.isArray(whole) && !("key" in whole || "key_base64" in whole || whole.dump === 1)) {
    return Object.entries(whole).map(([key, value]) => ({ key: bytesOf(key), value: bytesOf(typeof value === "string" ? value : JSON.stringify(value)) }));
  }
  const rows = lines.map((text) => (text.trim() ? Object(attemptJson(text)) : {}));
  if (rows[0].api === 2) throw new Error(t("The console cannot import a v2 API dump. Use petcd load instead. Nothing was imported."));
  if (rows[0].dump && !rows.some((row) => row.end)) throw new Error(t("The file is truncated. Nothing was imported."));
  const leases = new Map(rows.filter((row) => "granted" in row).map((row) => [row.lease, row]));
  return rows.flatMap((row, at) => {
    const isOther = !("key" in row || "key_base64" in row) && (row.dump || row.end || "granted" in row);
    if (!lines[at].trim() || isOther) return [];
    const part = (name) => {
      const found = row[name];
      const base64 = found?.base64 ?? row[`${name}_base64`];
      return typeof found === "string" ? bytesOf(found) : typeof base64 === "string" ? fromBase64(base64) : null;
    };
    const [key, value] = [part("key"), part("value")];
    if (!key || value === null) throw new Error(t("Line {number} does not contain both a key and a value. Nothing was imported.", { number: at + 1 }));
    const lease = leases.get(row.lease);
    if (row.lease && !lease) throw new Error(t("Line {number} refers to a lease that the file does not define. Nothing was imported.", { number: at + 1 }));
    return lease?.remaining < 0 ? [] : [{ key, value, lease }]; // skip keys whose lease has expired
  });
}

function attemptJson(text) {
  try {
    return JSON.parse(text);
  } catch {
    return null;
  }
}
