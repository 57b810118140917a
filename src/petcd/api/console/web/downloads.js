// Files that the console saves. A file is offered only after it has been received completely and verified.

import { lines, withLogin } from "./api.js";
import { arrayOf, fromBase64, size } from "./bytes.js";
import { h, note } from "./dom.js";
import { incompleteResponse } from "./errors.js";
import { withProgress } from "./jobs.js";
import { t } from "./words.js";

const DIGEST_BYTES = 32;
/** Browsers hash only a single buffer in memory. */
const HASHED_BYTES_MAX = 2 ** 30;
/** A browser reads the file's URL some time after the click. */
const URL_LIFETIME_MS = 60000;

/**
 * @param {Blob} file
 * @param {string} name
 */
export function saveFile(file, name) {
  const href = URL.createObjectURL(file);
  h("a", { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), URL_LIFETIME_MS);
}

/**
 * Receive a snapshot: the database, whose size the first message gives, followed by its SHA-256.
 * @param {{signal: AbortSignal, progress: (done: number, all: number, format: typeof size) => void}} job
 */
async function receiveSnapshot(job) {
  const parts = []; // Each chunk becomes a Blob, which the browser can spill to disk.
  let [received, expected] = [0, 0];
  for await (const { blob, remaining_bytes: remaining = 0 } of lines("v3/maintenance/snapshot", {}, job.signal)) {
    const chunk = new Blob([arrayOf(fromBase64(blob))]);
    parts.push(chunk);
    received += chunk.size;
    expected ||= chunk.size + Number(remaining) + DIGEST_BYTES;
    job.progress(received, expected, size);
  }
  if (!expected || received !== expected) throw incompleteResponse();
  return new Blob(parts);
}

/**
 * Throw if a snapshot's SHA-256 is wrong. Returns false if the browser cannot compute the hash, which
 * it offers only to pages with HTTPS or on localhost.
 * @param {Blob} file
 */
async function checkDigest(file) {
  if (!isSecureContext || file.size > HASHED_BYTES_MAX) return false;
  const actual = new Uint8Array(await crypto.subtle.digest("SHA-256", await file.slice(0, -DIGEST_BYTES).arrayBuffer()));
  const stated = new Uint8Array(await file.slice(-DIGEST_BYTES).arrayBuffer());
  if (actual.some((byte, at) => byte !== stated[at])) throw new Error(t("The snapshot's SHA-256 is wrong."));
  return true;
}

export async function downloadSnapshot() {
  const receive = async (/** @type {Parameters<typeof receiveSnapshot>[0]} */ job) => {
    const file = await receiveSnapshot(job);
    const isHashed = await checkDigest(file);
    job.signal.throwIfAborted();
    return { file, isHashed };
  };
  try {
    const { file, isHashed } = await withLogin(() => withProgress(t("Downloading the snapshot…"), receive));
    saveFile(file, `etcd-${new Date().toISOString().slice(0, 10)}.db`);
    const values = { size: size(file.size) };
    note(isHashed ? t("The snapshot is complete ({size}), and its SHA-256 is correct.", values)
      : t("The snapshot is complete ({size}). This page cannot check its SHA-256, but a restore does.", values), null, "good");
  } catch (error) {
    if (!(error instanceof Error) || error.name === "AbortError") throw error;
    throw new Error(`${t("No snapshot was saved.")} ${error.message}`, { cause: error });
  }
}
