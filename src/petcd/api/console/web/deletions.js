// Finds deleted keys in the history that has not been compacted.
//
// Only a watch from an old revision reports past deletions, and a watch does not signal that it has
// caught up. Results therefore arrive in parts, and callers must not claim that they are complete.

import { lines, pair } from "./api.js";
import { toBase64 } from "./bytes.js";
import { cancelError, incompleteResponse } from "./errors.js";

const IDLE_MS = 60000; // then the connection is released; browsers allow only six per host

/** Call `take` with each list of deletions, oldest first, as {key, revision}. The search ends when
 * `signal` is aborted or the stream is idle. */
export async function findDeletions(ranges, take, signal) {
  const idle = new AbortController();
  const stop = AbortSignal.any([signal, idle.signal]);
  let timer;
  try {
    for (let since = 1n; since; ) {
      const requests = ranges.map(({ start, end }) => ({
        create_request: { key: toBase64(start), range_end: toBase64(end), start_revision: since, filters: ["NOPUT"] },
      }));
      since = 0n;
      for await (const response of lines("v3/watch", requests, stop)) {
        clearTimeout(timer);
        timer = setTimeout(() => idle.abort(), IDLE_MS);
        since = BigInt(response.compact_revision ?? 0);
        if (since || stop.aborted) break;
        if (response.canceled) throw cancelError(response.cancel_reason ?? "");
        if (response.events) take(response.events.map(({ kv }) => pair(kv)));
      }
      if (!since) throw incompleteResponse();
    }
  } catch (error) {
    if (!stop.aborted) throw error;
  } finally {
    clearTimeout(timer);
  }
}
