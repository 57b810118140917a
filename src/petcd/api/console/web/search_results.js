// The keys that match a search, kept current by watch events. The rules are those of `Search` in walks.py.

import { headOf, tailOf, textOf } from "./bytes.js";

const EXCERPT_BYTES = 60;
const REMEMBERED_MAX = 10000;

/** @typedef {{key: string, excerpt: string, depth: 0}} Hit */
/** @typedef {{kind: string, kv: {key: string, value: string}}} Change */

/**
 * Return where `text` first occurs in `within`, or -1. A text without capitals matches any case.
 * @param {string} within
 * @param {string} text
 */
export function indexOfText(within, text) {
  return within.search(new RegExp(text.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&"), text === text.toLowerCase() ? "iu" : "u"));
}

export class SearchResults {
  /** @type {Hit[]} Sorted by key. */
  hits = [];
  /** @type {Map<string, Hit | null>} What events have said about keys. A page of results can be older. */
  #changed = new Map();
  /** @type {string | null} The search has covered the keys before this key, or all keys if it is null. */
  #until = "";
  #isRunning = true;
  #scope;
  #bytes;

  /**
   * @param {"names" | "start" | "values"} scope
   * @param {string} bytes The search text.
   */
  constructor(scope, bytes) {
    this.#scope = scope;
    this.#bytes = bytes;
  }

  /**
   * Add a page of results.
   * @param {{key: string, excerpt: string}[]} found
   * @param {string | null} next Where the search continues, or null if it is complete.
   */
  add(found, next) {
    this.#until = next;
    this.#apply(new Map([...found.map(({ key, excerpt }) => /** @type {const} */ ([key, { key, excerpt, depth: 0 }])), ...this.#changed]));
  }

  /** Call after the last page. */
  finish() {
    this.#isRunning = false;
    this.#changed.clear();
  }

  /**
   * Apply watch events, and return whether the hits have changed.
   * @param {Change[]} changes
   */
  take(changes) {
    const news = new Map(changes.map(({ kind, kv }) => [kv.key, kind === "PUT" ? this.#hitOf(kv) : null]));
    if (this.#isRunning && this.#changed.size < REMEMBERED_MAX) news.forEach((hit, key) => this.#changed.set(key, hit));
    return this.#apply(news);
  }

  /** @param {Map<string, Hit | null>} news */
  #apply(news) {
    const kept = this.hits.filter(({ key }) => !news.has(key));
    const added = [...news.values()].filter((hit) => hit !== null).filter(({ key }) => this.#until === null || key < this.#until);
    if (kept.length === this.hits.length && !added.length) return false;
    const old = new Map(this.hits.map((hit) => [hit.key, hit])); // The list tracks its active row by identity.
    this.hits = [...kept, ...added.map((hit) => Object.assign(old.get(hit.key) ?? hit, hit))].sort((a, b) => (a.key < b.key ? -1 : 1));
    return true;
  }

  /**
   * @param {Change["kv"]} kv
   * @returns {Hit | null}
   */
  #hitOf({ key, value }) {
    if (this.#scope === "start") return key.startsWith(this.#bytes) ? { key, excerpt: "", depth: 0 } : null;
    const at = this.#offsetIn(this.#scope === "values" ? value : key);
    if (at < 0) return null;
    const excerpt = this.#scope === "values" ? tailOf(headOf(value, at + this.#bytes.length + EXCERPT_BYTES), at - EXCERPT_BYTES) : "";
    return { key, excerpt, depth: 0 };
  }

  /** @param {string} bytes */
  #offsetIn(bytes) {
    const text = textOf(this.#bytes) ?? this.#bytes;
    if (text === this.#bytes) return indexOfText(bytes, text); // ASCII
    const decoded = textOf(bytes);
    if (decoded === null) return bytes.indexOf(this.#bytes);
    const at = indexOfText(decoded, text);
    return at < 0 ? at : new TextEncoder().encode(decoded.slice(0, at)).length;
  }
}
