// Reads and writes many keys in transactions that fit the server's limits.
//
// A step writes one key: {key, value, lease, revision, source}. `revision` is the mod revision that
// the key must have, or 0 if it must not exist. The optional `source` is a key-value pair that is
// deleted together with the write, and must be unchanged too. Each step is a nested transaction, so
// it is applied completely or not at all, and a conflict on one key does not affect the others.

import { Action, Unconfirmed } from "./action.js";
import { call, pair, timeToLive } from "./api.js";
import { toBase64 } from "./bytes.js";
import { isKind } from "./errors.js";

// The defaults of --max-txn-ops and --max-request-bytes are 128 and 1.5 MiB. Clients cannot query
// either limit, so a batch that the server rejects is halved.
const OPERATIONS = 100;
const BYTES = 1e6;
const TIMEOUT_MS = 60000;

export const isLeaseAlive = async (lease) => Number((await timeToLive(lease)).TTL ?? 0) >= 0;

/** Call `send` with consecutive batches of `items`. `reject` receives an item that is too large by itself. */
async function inBatches(items, job, { bytesOf, send, reject }) {
  let [operationsMax, bytesMax] = [OPERATIONS, BYTES];
  for (let at = 0; at < items.length; ) {
    job.progress(at, items.length);
    let [end, bytes] = [at + 1, bytesOf(items[at])];
    while (end < items.length && end - at < operationsMax && bytes + bytesOf(items[end]) <= bytesMax) bytes += bytesOf(items[end++]);
    try {
      await send(items.slice(at, end));
    } catch (error) {
      if (!isKind(error, "tooLarge", "tooManyOperations")) throw error;
      const isTooMany = isKind(error, "tooManyOperations");
      if (end - at > 1) {
        if (isTooMany) operationsMax = (end - at) >> 1;
        else bytesMax = bytes >> 1;
        continue;
      }
      if (isTooMany || !reject) throw error;
      reject(items[at]);
    }
    at = end;
  }
}

/** Return the current key-value pairs of these keys as a Map. Keys that do not exist are omitted. */
export async function getAll(keys, job) {
  const found = new Map();
  const send = async (batch) => {
    const success = batch.map((key) => ({ request_range: { key: toBase64(key) } }));
    const { responses } = await call("v3/kv/txn", { success }, { timeoutMs: TIMEOUT_MS });
    for (const kv of responses.flatMap(({ response_range }) => response_range.kvs ?? []).map(pair)) found.set(kv.key, kv);
  };
  await inBatches(keys, job, { bytesOf: (key) => key.length + 20, send });
  return found;
}

const unchanged = ({ key, revision }) => ({ target: "MOD", result: "EQUAL", key: toBase64(key), mod_revision: revision });

function transactionOf(step) {
  const { key, value, lease, source } = step;
  const put = { request_put: { key: toBase64(key), value: toBase64(value), lease } };
  if (!source) return { compare: [unchanged(step)], success: [put] };
  return { compare: [unchanged(step), unchanged(source)], success: [put, { request_delete_range: { key: toBase64(source.key) } }] };
}

/** Apply the steps, and record the outcome of each in `report`. If the optional `recreate(lease)`
 * returns true, it has granted an expired lease again, and the lease's keys are not skipped. */
export async function writeAll(steps, job, report, recreate = () => false) {
  const expired = new Set();
  const send = async (batch) => {
    const live = await withLiveLeases(batch);
    batch.filter(({ lease }) => expired.has(lease)).forEach((step) => report.skip("expired", step));
    live.forEach(([step, outcome]) => (outcome === "written" ? (report.written += 1) : report.skip(outcome, step)));
  };
  // A missing lease fails the whole request, so find the missing leases and retry without their keys.
  const withLiveLeases = async (batch, recreated = new Set()) => {
    const live = batch.filter(({ lease }) => !expired.has(lease));
    try {
      return await commit(live, report);
    } catch (error) {
      if (!isKind(error, "leaseNotFound")) throw error;
      const leases = [...new Set(live.map(({ lease }) => lease))].filter((lease) => lease !== "0");
      const areAlive = await Promise.all(leases.map(isLeaseAlive));
      const missing = leases.filter((_, at) => !areAlive[at]);
      if (!missing.length) throw error;
      await Promise.all(missing.map(async (lease) => (!recreated.has(lease) && (await recreate(lease)) ? recreated : expired).add(lease)));
      return withLiveLeases(live, recreated);
    }
  };
  const bytesOf = ({ key, value, source }) => 2 * (key.length + (source?.key.length ?? 0)) + value.length + 100;
  await inBatches(steps, job, { bytesOf, send, reject: (step) => report.skip("tooLarge", step) });
}

/** Send one transaction, and return [step, outcome] for each step: "written", "changed" or "unknown". */
async function commit(steps, report) {
  if (!steps.length) return [];
  const send = async () => {
    const success = steps.map((step) => ({ request_txn: transactionOf(step) }));
    const { responses } = await call("v3/kv/txn", { success }, { timeoutMs: TIMEOUT_MS });
    return steps.map((step, at) => [step, responses[at].response_txn?.succeeded ? "written" : "changed"]);
  };
  const check = async () => {
    const current = await getAll(steps.map(({ key }) => key), { progress() {} });
    const isWritten = (step, kv = current.get(step.key)) => kv?.revision > step.revision && kv.value === step.value && kv.lease === step.lease;
    return steps.some((step) => isWritten(step)) && steps.map((step) => [step, isWritten(step) ? "written" : "unknown"]);
  };
  try {
    return await new Action({ send, check }).run();
  } catch (error) {
    if (error instanceof Unconfirmed) steps.forEach((step) => report.skip("unknown", step));
    throw error;
  }
}
