// Finds locks, job queues and services by their key layouts, and reads their state.
//
//     NAME/LEASE              a waiter of a lock or election, attached to the lease whose hexadecimal ID ends the key
//     NAME/read/LEASE         a reader of a read-write lock; NAME/write/LEASE is a writer
//     NAME/jobs/PRIORITY/...  a job; NAME/claims/... is a worker's claim, and NAME/dead/... a dead-lettered job
//     NAME/jobs/later/DUE/PRIORITY/...   a job that is delayed until DUE, in milliseconds since 1970
//     TOPIC/groups/GROUP/position   a consumer group, which is also a queue
//     services/NAME/ADDRESS   {"Op": 0, "Addr": ADDRESS, "Metadata": ...}; a namespace may precede it
//
// Every search covers all keys that the user can read. The state of a lock or queue comes from its own
// key range, so the state does not depend on which keys the search has seen.

import { call, get, pages, read, search, timeToLive } from "./api.js";
import { endOf, fromBase64, textOf } from "./bytes.js";
import { parseJson } from "./integers.js";
import { idOf } from "./leases.js";
import { mapInTurns } from "./listing.js";
import { may } from "./permissions.js";

const SERVICES = "services/";
const WAITER = /^(.*)\/(-?[0-9a-f]{1,16})$/s;
const SIDE = /^(.*)\/(read|write)$/s;
const JOB = /^(.*)\/(jobs|dead)\/(?:later\/\d{13}\/)?\d{3}\/[^/]+$/s;
const GROUP = /^(.+)\/groups\/.*$/s;
const POSITION = /^(.+\/groups\/.*)\/position$/s;
const KEYS_PER_READ = 2000;
const KEYS_PER_REQUEST = 100; // reading this many key names takes about as long as one more request
const GRANTED_DIGITS = 12; // a lease ID that the cluster chose has at least this many hexadecimal digits

const under = (prefix, more) => read(prefix, endOf(prefix), more);

// -- locks ----------------------------------------------------------------------------------------

/** Return the keys that end with the ID of their lease, by asking each lease for its keys. */
async function waitersByLease(ids, signal) {
  const keysOf = async (id) => {
    signal.throwIfAborted();
    return ((await timeToLive(id, true)).keys ?? []).map(fromBase64).filter((key) => key.endsWith(`/${idOf(id)}`));
  };
  return (await mapInTurns(ids, keysOf)).flat();
}

/** Return the keys that end with a lease ID, by reading all key names. `ids` is null if the user cannot list the leases. */
async function waitersByName(ids, signal) {
  const known = ids && new Set(ids.map(idOf));
  const found = [];
  for (const { start, end } of may.readRanges()) {
    for (let from = start; from !== null;) {
      const { kvs, count } = await read(from, end, { keys_only: true, limit: KEYS_PER_READ }, { signal });
      for (const { key, lease } of kvs) {
        const id = WAITER.exec(key)?.[2];
        // etcd 3.7 omits the lease from a keys-only response.
        if (id && (lease !== "0" ? id === idOf(lease) : known ? known.has(id) : id.length >= GRANTED_DIGITS)) found.push(key);
      }
      from = count > kvs.length ? `${kvs.at(-1).key}\0` : null;
    }
  }
  return found;
}

/** Return all waiter keys, by whichever method needs less work. */
async function waiterKeys(signal) {
  if (!may.read("\0", "\0")) return waitersByName(null, signal);
  const [{ leases = [] }, { count }] = await Promise.all([call("v3/lease/leases", {}, { signal }), read("\0", "\0", { count_only: true }, { signal })]);
  const ids = leases.map(({ ID }) => ID);
  return (ids.length * KEYS_PER_REQUEST < count ? waitersByLease : waitersByName)(ids, signal);
}

/** Return all locks and elections as {name, isReadWrite}, sorted by name. */
export async function findLocks(signal) {
  const locks = new Map();
  for (const key of await waiterKeys(signal)) {
    const [, queue] = WAITER.exec(key) ?? [];
    if (queue === undefined || queue.endsWith("/waiters")) continue; // idle workers, or the participants of a double barrier
    const [, name = queue, side] = SIDE.exec(queue) ?? [];
    locks.set(side ? `${name}/read` : name, { name, isReadWrite: Boolean(side) });
  }
  const found = await mapInTurns([...locks.values()], async (lock) => !(await isWriterList(lock)) && lock);
  return found.filter(Boolean).sort((a, b) => (a.name < b.name ? -1 : 1));
}

/** Whether the keys are the sequence numbers that queues, topics and counters keep in NAME/writers, and not waiters. */
async function isWriterList({ name }) {
  if (!name.endsWith("/writers") || !may.read(`${name}/`, endOf(`${name}/`))) return false;
  return (await under(`${name}/`, { limit: 1 })).kvs.every(({ value }) => /^\d+$/.test(value));
}

const oldestFirst = (limit, more = {}) => ({ sort_target: "CREATE", sort_order: "ASCEND", limit, ...more });

/** Return a lock's `holders`, its first `waiters` (at most `shown`) and the number of keys that are `waiting`. */
export async function lockState({ name, isReadWrite }, shown) {
  if (!isReadWrite) {
    const { kvs, count } = await under(`${name}/`, oldestFirst(shown + 1));
    return { holders: kvs.slice(0, 1), waiters: kvs.slice(1), waiting: count - 1 };
  }
  const writers = await under(`${name}/write/`, oldestFirst(0));
  const readers = await under(`${name}/read/`, oldestFirst(0, { revision: writers.revision }));
  const all = [...writers.kvs, ...readers.kvs].sort((a, b) => Number(a.created - b.created));
  const held = writers.count ? all.indexOf(writers.kvs[0]) || 1 : all.length; // the readers before the first writer, or else that writer
  return { holders: all.slice(0, held), waiters: all.slice(held, held + shown), waiting: all.length - held };
}

// -- queues ---------------------------------------------------------------------------------------

/** Return the names of all consumer groups, and of all queues that have a job or a dead-lettered job, sorted. */
export async function findQueues(signal) {
  const names = new Set();
  for (const text of ["/jobs/", "/dead/", "/position"]) {
    for (const { start, end } of may.readRanges()) {
      for (let next = start; next !== null && (end === "\0" || next < end);) {
        const page = await search({ start: next, end }, text, false, signal);
        const jobs = page.found.map(({ key }) => JOB.exec(key));
        jobs.filter(Boolean).forEach(([, name]) => names.add(name));
        page.found.map(({ key }) => POSITION.exec(key)).filter(Boolean).forEach(([, name]) => names.add(name));
        const last = page.next && jobs.at(-1);
        const after = last ? endOf(`${last[1]}/${last[2]}/`) : ""; // skip the other jobs of a long queue
        next = page.next && after > page.next ? after : page.next;
      }
    }
  }
  return [...names].sort();
}

/** Return the topic of a queue whose name is that of a consumer group. */
export const topicOf = (name) => GROUP.exec(name)?.[1];

/** Return the numbers of `waiting`, `delayed`, `running` and `dead` jobs, and a group's `lag` and `skipped` messages.
 * The rules are those of the Python client's `inventory` and `group` modules. */
export async function queueState(name) {
  const { count, revision } = await under(`${name}/jobs/`, { count_only: true });
  const dead = (await under(`${name}/dead/`, { count_only: true, revision })).count;
  const [notDue, laterEnd] = [`${name}/jobs/later/${Date.now() + 1}`, endOf(`${name}/jobs/later/`)];
  const held = { delayed: (await read(notDue, laterEnd, { count_only: true, revision })).count, running: 0 };
  const claims = `${name}/claims/`;
  let stored = []; // the latest page of job keys
  let isLastPage = false;
  for await (const page of pages(claims, endOf(claims), revision, KEYS_PER_READ)) {
    for (const { key, value, lease } of page.kvs) {
      const job = `${name}/jobs/${key.slice(claims.length)}`;
      if (!isLastPage && !(job <= stored.at(-1))) {
        stored = (await read(job, endOf(`${name}/jobs/`), { keys_only: true, limit: KEYS_PER_READ / 4, revision })).kvs.map((kv) => kv.key);
        isLastPage = stored.length < KEYS_PER_READ / 4;
      }
      // An expired job is deleted before its claim, so a claim counts only if its job exists.
      if (lease === "0" || !stored.includes(job)) continue;
      held[value ? "running" : "delayed"]++;
      if (notDue <= job && job < laterEnd) held.delayed--; // an older worker has claimed a delayed job
    }
  }
  const group = await groupState(name, revision);
  const unfinished = count + (group?.unread ?? 0);
  return { waiting: unfinished - held.delayed - held.running, ...held, dead, lag: group && unfinished, skipped: group?.skipped };
}

/** Return the topic that feeds a group. If "/groups/" occurs repeatedly, it is the longest prefix that has had messages. */
async function sourceOf(name, revision) {
  for (let topic = topicOf(name); topic; topic = topicOf(`${topic}/`)) {
    if (!topicOf(`${topic}/`)) return topic;
    const prefixes = [`${topic}/messages/`, `${topic}/writers/published`].filter((prefix) => may.read(prefix, endOf(prefix)));
    for (const prefix of prefixes) if ((await under(prefix, { count_only: true, revision })).count) return topic;
  }
}

/** Return the numbers of a consumer group's `unread` and `skipped` messages, or null for another queue. */
async function groupState(name, revision) {
  const topic = await sourceOf(name, revision);
  const position = topic && (await get(`${name}/position`, revision))?.value;
  if (!/^\d+$/.test(position)) return null;
  // A count ignores filters. Keys sort almost by position, so list only the messages on the wrong side.
  const [messages, after] = [`${topic}/messages/`, BigInt(position)];
  const middle = messages + after.toString(16).padStart(16, "0");
  const late = await read(messages, middle, { keys_only: true, revision, min_create_revision: after + 1n });
  const early = await read(middle, endOf(messages), { keys_only: true, revision, max_create_revision: after || 1n });
  const unread = early.count - early.kvs.length + late.kvs.length;
  const [, counted, passed, skipped = 0] = /^(\d+) (-?\d+|\?) (\d+)$/.exec((await get(`${name}/writers/progress`, revision))?.value) ?? [];
  const published = counted === position && passed !== "?" && (await get(`${topic}/writers/published`, revision));
  return { unread, skipped: Number(skipped) + (published ? Math.max(Number(published.version) - Number(passed) - unread, 0) : 0) };
}

// -- services -------------------------------------------------------------------------------------

/** Yield the pages of key-value pairs under `services/`, in any namespace. */
async function* registryPages({ start, end }, signal) {
  for (let next = start; next !== null && (end === "\0" || next < end);) {
    const page = await search({ start: next, end }, SERVICES, false, signal);
    const first = page.found.find(({ key }) => key.includes(SERVICES))?.key; // the search ignores case
    next = first ? endOf(first.slice(0, first.indexOf(SERVICES)) + SERVICES) : page.next;
    if (first) yield* pages(first, end === "\0" || next < end ? next : end, 0n, KEYS_PER_READ / 4);
  }
}

/** Return all services as {path, name, instances}, sorted by name. In a namespace, the name is the whole path.
 * An instance is a key-value pair with an `address` and `metadata`. */
export async function findServices(signal) {
  const found = new Map();
  for (const range of may.readRanges()) {
    for await (const page of registryPages(range, signal)) {
      signal.throwIfAborted();
      for (const kv of page.kvs) {
        const { Addr: address, Metadata: metadata } = recordOf(kv.value);
        // Go programs append the address to the key unchanged, even if it has a slash.
        const path = kv.key.slice(0, kv.key.endsWith(`/${address}`) ? -`/${address}`.length : kv.key.lastIndexOf("/"));
        if (!address || typeof address !== "string" || !path.includes(SERVICES)) continue;
        if (!found.has(path)) found.set(path, { path, name: path.startsWith(SERVICES) ? path.slice(SERVICES.length) : path, instances: [] });
        found.get(path).instances.push({ ...kv, address, metadata });
      }
    }
  }
  return [...found.values()].sort((a, b) => (a.name < b.name ? -1 : 1));
}

function recordOf(value) {
  try {
    return parseJson(textOf(value)) ?? {};
  } catch {
    return {};
  }
}
