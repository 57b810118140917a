// The actions (action.js) that write, rename and delete keys.
//
// Each function reads the key first, and so knows a revision that precedes its change. After a lost
// response, it finds the change in the history after that revision, even if other clients have
// written since.

import { Conflict } from "./action.js";
import { call, get, pair, read, timeToLive } from "./api.js";
import { toBase64 } from "./bytes.js";
import { isKind, mayHaveApplied, nullIf } from "./errors.js";
import { may } from "./permissions.js";
import { t } from "./words.js";

/** @import { Steps } from "./action.js" */
/** @typedef {{key: string, value: string, created: bigint, revision: bigint, version: bigint, lease: string}} KeyValue */
/** @typedef {{deleted: number, before: bigint}} Deletion `before` is the last revision with the keys, or 0 if it is compacted. */

const DELETE_TIMEOUT_MS = 120000;

/** Another client has changed or deleted the key. */
export class KeyConflict extends Conflict {
  /**
   * @param {KeyValue | null} base The key as the user saw it.
   * @param {KeyValue | null} current The key at `revision`.
   * @param {bigint} revision
   */
  constructor(base, current, revision) {
    super(base ? t("Nothing was changed, because another client has changed this key. Close this dialog to see the current value.")
      : t("This key already exists. Choose another name, or edit the existing key."));
    this.current = current;
    this.revision = revision;
  }
}

/**
 * @param {string} key
 * @param {KeyValue | null} base
 */
const unchanged = (key, base) => ({ target: "MOD", result: "EQUAL", key: toBase64(key), mod_revision: base?.revision ?? 0n });

/**
 * Return the current revision. Throws KeyConflict unless the key is still `base`.
 * @param {string} key
 * @param {KeyValue | null} base
 * @returns {Promise<bigint>}
 */
async function revisionWith(key, base) {
  const { kvs: [current = null], revision } = await read(key).catch((error) => {
    if (!isKind(error, "denied") || !may.write(key) || may.read(key)) throw error;
    throw new Error(t("Your user can write this key, but cannot read it. The console needs both permissions, because it checks that it overwrites nothing. Ask for the read permission, or use etcdctl put."));
  });
  if (current?.revision !== base?.revision) throw new KeyConflict(base, current, revision);
  return revision;
}

/**
 * Return the first revision after `after` at which `holds` is true. It must be true from there up to `last`.
 * @param {bigint} after
 * @param {bigint} last
 * @param {(revision: bigint) => Promise<boolean>} holds
 */
async function firstRevision(after, last, holds) {
  while (last - after > 1n) {
    const middle = (after + last) / 2n;
    if (await holds(middle).catch(nullIf("compacted"))) last = middle;
    else after = middle;
  }
  return last;
}

/**
 * Return the version that replaced `base` after the revision `since`, or null if there is none.
 * @param {string} key
 * @param {KeyValue | null} base
 * @param {bigint} since
 * @returns {Promise<KeyValue | null>}
 */
async function successorOf(key, base, since) {
  const { kvs: [current = null], revision } = await read(key);
  if (current?.revision === base?.revision) return null;
  const isReplaced = async (/** @type {bigint} */ at) => (await get(key, at))?.revision !== base?.revision;
  return get(key, base ? await firstRevision(since, revision, isReplaced) : current.created).catch((error) => {
    if (isKind(error, "compacted")) return current;
    throw error;
  });
}

/** The console chooses the ID, so that a repeated request grants no second lease. */
const newLeaseId = () => String((crypto.getRandomValues(new BigUint64Array(1))[0] >> 2n) | 1n);

/**
 * Grant a lease, and run `write`. If the write is rejected, the lease does not stay.
 * @template T
 * @param {string} ID
 * @param {number} TTL
 * @param {() => Promise<T>} write
 */
async function withNewLease(ID, TTL, write) {
  await call("v3/lease/grant", { ID, TTL }).catch(nullIf("leaseExists"));
  try {
    return await write();
  } catch (error) {
    if (!mayHaveApplied(error)) await revokeIfEmpty(ID).catch(() => {}); // It expires anyway.
    throw error;
  }
}

/**
 * The lease has a key if an earlier attempt has succeeded.
 * @param {string} ID
 */
async function revokeIfEmpty(ID) {
  if (!(await timeToLive(ID, true)).keys?.length) await call("v3/lease/revoke", { ID });
}

/**
 * Return the steps that write a key if it is still `base`, or if it does not exist and `base` is null.
 * The key gets a new lease for `ttl` seconds, or else `lease`, or else keeps its lease.
 * @param {{key: string, value: string, base: KeyValue | null, lease?: string, ttl?: number}} write
 * @returns {Promise<Steps<KeyValue>>}
 */
export async function putSteps({ key, value, base, lease: given, ttl = 0 }) {
  const since = await revisionWith(key, base);
  const keepsLease = base && !ttl && given === undefined;
  const lease = ttl ? newLeaseId() : given ?? base?.lease ?? "0";
  const put = async () => {
    const { succeeded, header, responses } = await call("v3/kv/txn", {
      compare: [unchanged(key, base)],
      success: [{ request_put: { key: toBase64(key), value: toBase64(value), ...(keepsLease ? { ignore_lease: true } : { lease }) } }],
      failure: [{ request_range: { key: toBase64(key) } }],
    });
    const revision = BigInt(header.revision);
    if (!succeeded) throw new KeyConflict(base, responses[0].response_range?.kvs?.map(pair)[0] ?? null, revision);
    return { key, value, lease, revision, created: base?.created ?? revision, version: (base?.version ?? 0n) + 1n };
  };
  return {
    send: () => (ttl ? withNewLease(lease, ttl, put) : put()),
    async check() {
      const next = await successorOf(key, base, since);
      return next?.value === value && next.lease === lease && next;
    },
  };
}

/**
 * Return the steps that copy `source` to the new key `key`, and delete `source` unless `isCopy`.
 * @param {KeyValue} source
 * @param {string} key
 * @param {boolean} isCopy
 * @returns {Promise<Steps<KeyValue>>}
 */
export async function moveSteps(source, key, isCopy) {
  const since = await revisionWith(key, null);
  const { value, lease } = source;
  const put = { request_put: { key: toBase64(key), value: toBase64(value), lease } };
  const success = isCopy ? [put] : [put, { request_delete_range: { key: toBase64(source.key) } }];
  return {
    async send() {
      const { succeeded, header } = await call("v3/kv/txn", { compare: [unchanged(source.key, source), unchanged(key, null)], success });
      if (!succeeded) throw new Conflict(t("Nothing was changed, because another client has changed this key or has taken the new name."));
      return { key, value, lease, revision: BigInt(header.revision), created: BigInt(header.revision), version: 1n };
    },
    async check() {
      const created = await successorOf(key, null, since);
      if (created?.value !== value || created.lease !== lease) return null;
      return (isCopy || (await get(source.key))?.revision !== source.revision) && created;
    },
  };
}

/**
 * Return the steps that delete a range in one transaction, unless a key was written after `seen`. If
 * `isForced`, the first attempt has no such condition.
 * @param {string} key
 * @param {string} end
 * @param {{revision: bigint, count: number}} seen
 * @param {boolean} isForced
 * @returns {Promise<Steps<Deletion>>}
 */
export async function deleteSteps(key, end, seen, isForced) {
  const { revision: since, count } = isForced ? await read(key, end, { count_only: true }) : seen;
  const range = { key: toBase64(key), range_end: toBase64(end) };
  const countAt = async (/** @type {bigint} */ revision) => (await read(key, end, { revision, count_only: true })).count;
  const oldKeysAt = (/** @type {bigint} */ revision) => read(key, end, { revision, max_create_revision: since, limit: 1, keys_only: true });
  return {
    async send(isRepeated) {
      const compare = isForced && !isRepeated ? [] : [{ ...range, target: "MOD", result: "LESS", mod_revision: since + 1n }];
      const { succeeded, responses, header } = await call("v3/kv/txn", { compare, success: [{ request_delete_range: range }] }, { timeoutMs: DELETE_TIMEOUT_MS });
      const deleted = succeeded ? Number(responses[0].response_delete_range.deleted ?? 0) : 0;
      if (!deleted) throw new Conflict();
      return { deleted, before: BigInt(header.revision) - 1n };
    },
    async check() {
      const now = await oldKeysAt(0n);
      if (now.kvs.length) return null;
      const revision = await firstRevision(since, now.revision, async (at) => !(await oldKeysAt(at)).kvs.length);
      const deleted = await countAt(revision - 1n).catch(nullIf("compacted"));
      if (deleted === null) return { deleted: count, before: 0n };
      return deleted > 0 && (await countAt(revision)) === 0 && { deleted, before: revision - 1n };
    },
  };
}
