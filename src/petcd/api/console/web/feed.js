// The recent events of a watch, for the changes page. The feed accounts for every event that it does not list.
//
// An entry is one of:
//
//     {kind, revision, at, size: 1, changes: [change]}     a put or a deletion
//     {kind, revision, at, size, changes, prefix}          many events of one revision; `changes` holds the first few
//     {gap}                                                revisions that the watch skipped
//
// Puts and deletions are limited separately, so that a filter on the event type applies before the limit.

const KEPT = 500;
const GROUP_SIZE = 20;
const VALUE_BYTES = 200;

/** Copy the start of a value. A slice alone would keep the whole value in memory. */
const excerpt = (value) => [...value.slice(0, VALUE_BYTES)].join("");

function commonPrefix(keys) {
  let [prefix] = keys;
  for (const key of keys) while (!key.startsWith(prefix)) prefix = prefix.slice(0, -1);
  return prefix;
}

export class Feed {
  #entries = []; // oldest first
  /** The number of events of each kind that have been received. */
  totals = { PUT: 0, DELETE: 0 };
  /** Whether the feed lists every event on its own. */
  isComplete = true;

  /** Add events in revision order. `at` is the time of their arrival, or "" for replayed events. */
  add(changes, at) {
    const groups = new Map();
    for (const change of changes) {
      const name = `${change.kind} ${change.kv.revision}`;
      if (!groups.has(name)) groups.set(name, []);
      groups.get(name).push(change);
      this.totals[change.kind] += 1;
    }
    for (const group of groups.values()) {
      const [{ kind, kv: { revision } }] = group;
      const first = group.slice(0, GROUP_SIZE).map(({ isNew, kv }) => ({ kind, isNew, kv: { key: kv.key, revision, value: excerpt(kv.value) } }));
      if (group.length > GROUP_SIZE) {
        this.#entries.push({ kind, revision, at, size: group.length, changes: first, prefix: commonPrefix(group.map(({ kv }) => kv.key)) });
        this.isComplete = false;
      } else this.#entries.push(...first.map((change) => ({ kind, revision, at, size: 1, changes: [change] })));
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
    const kept = this.#entries.reverse().filter(({ kind = "gap" }) => room[kind]-- > 0).reverse();
    this.isComplete &&= kept.length === this.#entries.length;
    this.#entries = kept;
  }

  /** Return a new feed with the events whose key has a prefix. This feed must be complete. */
  under(prefix) {
    const feed = new Feed();
    feed.#entries = this.#entries.filter(({ changes }) => changes[0].kv.key.startsWith(prefix));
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
