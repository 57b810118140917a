// The editor's unsaved values, by key. They are kept in the tab's storage, so that they survive a reload.

import { fromBase64, toBase64 } from "./bytes.js";
import { toJson } from "./integers.js";

/**
 * @typedef {object} Draft
 * @property {string} value
 * @property {bigint} revision The mod revision that the edit started from, or 0 for a new key.
 * @property {string} lease
 */

/**
 * The drafts that exceed the storage quota.
 * @type {Map<string, Draft>}
 */
const unstored = new Map();
addEventListener("beforeunload", (event) => unstored.size && event.preventDefault());

const PREFIX = "draft ";
const AUTHOR = "author of drafts";

/** @param {string} key */
const nameOf = (key) => PREFIX + toBase64(key);

export const drafts = {
  /**
   * @param {string} key
   * @returns {Draft | null}
   */
  get(key) {
    const stored = JSON.parse(sessionStorage.getItem(nameOf(key)) ?? "null");
    return stored ? { value: fromBase64(stored.value), revision: BigInt(stored.revision), lease: stored.lease ?? "0" } : unstored.get(key) ?? null;
  },

  /**
   * @param {string} key
   * @param {Draft} draft
   */
  set(key, draft) {
    this.remove(key);
    try {
      sessionStorage.setItem(nameOf(key), toJson({ ...draft, value: toBase64(draft.value) }));
    } catch {
      unstored.set(key, draft);
    }
  },

  /** @param {string} key */
  remove(key) {
    sessionStorage.removeItem(nameOf(key));
    unstored.delete(key);
  },

  /**
   * Call after each login. Drafts outlast a logout, but another user must not see or save them.
   * @param {string} user
   */
  keepOnlyOf(user) {
    if ((sessionStorage.getItem(AUTHOR) ?? user) !== user) {
      Object.keys(sessionStorage).filter((name) => name.startsWith(PREFIX)).forEach((name) => sessionStorage.removeItem(name));
      unstored.clear();
    }
    sessionStorage.setItem(AUTHOR, user);
  },
};
