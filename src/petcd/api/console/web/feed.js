// The recent events of a watch, for the changes page. The feed accounts for every event that it does not list.
//
// An entry is one of:
//
//     {kind, revision, at, size: 1, keys, isNew, value}    a put or a deletion
//     {kind, revision, at, size, keys, prefix}             many events of one revision
//     {gap}                                                revisions that the watch skipped
//
// `at` is the time of the change, "" if it is unknown, or null until the page has asked for it.
// Puts and deletions are limited separately, so that a filter on the event type applies before the limit.

import { headOf } from "./bytes.js";

const KEPT = 500;
const GROUP_KEYS_MAX = 100000; // in all groups but the newest
const GROUP_SIZE = 20;
const VALUE_BYTES = 200;

/** Copy the start of a value. A slice alone would keep the whole value in memory. */
const excerpt = (value) => [...headOf(value, VALUE_BYTES)].join("");

function commonPrefix(keys) {
  let [prefix] = keys;
  for (const key of keys) while (!key.startsWith(prefix)) prefix = prefix.slice(0, -1);
  return headOf(keys[0], prefix.length);
}

export class Feed {
  #entries = []; // oldest first
  /** The number of events of each kind that have been received. */
  totals = { PUT: 0, DELETE: 0 };
  /** Whether the feed lists every event on its own. */
  isComplete = true;

  /** Add events in revision order. */
  add(changes) {
    const now = Date.now();
    const groups = new Map();
    for (const change of changes) {
      const name = `${change.kind} ${change.kv.revision}`;
      if (!groups.has(name)) groups.set(name, []);
      groups.get(name).push(change);
      this.totals[change.kind] += 1;
    }
    for (const group of groups.values()) {
      const [{ kind, isPast, kv: { revision } }] = group;
      const about = { kind, revision, at: isPast ? null : now };
      if (group.length > GROUP_SIZE) {
        const keys = group.map(({ kv }) => kv.key);
        this.#entries.push({ ...about, size: keys.length, keys, prefix: commonPrefix(keys) });
        this.isComplete = false;
      } else this.#entries.push(...group.map(({ isNew, kv }) => ({ ...about, size: 1, keys: [kv.key], isNew, value: excerpt(kv.value) })));
    }
    this.#trim();
  }

  addGap(gap) {
    this.#entries.push({ gap });
    this.isComplete = false;
    this.#trim();
  }

  #trim() {
    const room = { PUT: KEPT, DELETE: KEPT, gap: KEPT };
    let keys = 0;
    const fits = ({ kind = "gap", size = 1 }) => room[kind]-- > 0 && (size === 1 || (keys += size) - size < GROUP_KEYS_MAX);
    const kept = this.#entries.reverse().filter(fits).reverse();
    this.isComplete &&= kept.length === this.#entries.length;
    this.#entries = kept;
  }

  /** Return a new feed with the events whose key has a prefix. This feed must be complete. */
  under(prefix) {
    const feed = new Feed();
    feed.#entries = this.#entries.filter(({ keys }) => keys[0].startsWith(prefix));
    feed.#entries.forEach(({ kind }) => (feed.totals[kind] += 1));
    return feed;
  }

  /** Return the number of events received of one kind, or of both kinds for "". */
  total(kind) {
    return kind ? this.totals[kind] : this.totals.PUT + this.totals.DELETE;
  }

  /** Return the newest `entries` of a kind, newest first, and the number of `older` events that are not among them. */
  newest(kind) {
    const entries = this.#entries.filter((entry) => entry.gap || !kind || entry.kind === kind).slice(-KEPT).reverse();
    return { entries, older: entries.reduce((left, { size = 0 }) => left - size, this.total(kind)) };
  }
}
