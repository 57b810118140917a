// Operations on all keys with a prefix: export, copy, rename and delete. Deleting a single key and
// undoing a deletion are here too.

import { Conflict } from "./action.js";
import { pages, read, timeToLive } from "./api.js";
import { endOf, show, textOf } from "./bytes.js";
import { ask, startAction, warning } from "./dialogs.js";
import { h, note } from "./dom.js";
import { saveFile } from "./downloads.js";
import { endLine, headerLine, keyLine, leaseLine } from "./dump_format.js";
import { keyField } from "./fields.js";
import { keyCount, withProgress } from "./jobs.js";
import { deleteSteps } from "./key_writes.js";
import { may } from "./permissions.js";
import { confirmPlan, overwriteField, planWrites, runPlan } from "./plans.js";
import { t } from "./words.js";

const PAGE_KEYS = 500;

/** Call `take(kvs)` with each page of a range, read at one revision (0 for the current one). Returns that
 * revision. Throws unless the pages have as many keys as the range. */
function readPages(key, end, revision, take) {
  return withProgress(t("Reading keys"), async (job) => {
    const all = await read(key, end, { count_only: true, revision });
    revision ||= all.revision;
    let done = 0;
    job.progress(done, all.count);
    for await (const { kvs } of pages(key, end, revision, PAGE_KEYS)) {
      await take(kvs);
      job.progress((done += kvs.length), all.count);
    }
    if (done !== all.count) throw new Error(t("The server returned {done} of {all}.", { done: done.toLocaleString(), all: keyCount(all.count) }));
    return revision;
  });
}

async function readAll(key, end, revision = 0n) {
  const all = [];
  await readPages(key, end, revision, (kvs) => all.push(...kvs));
  return all;
}

/** Save the keys with a prefix as a file in the format of `petcd dump`. */
export async function exportFolder(prefix) {
  const [parts, leases] = [[], new Set(["0"])];
  let total = 0;
  const revision = await readPages(prefix, endOf(prefix), 0n, async (kvs) => {
    const fresh = [...new Set(kvs.map(({ lease }) => lease))].filter((lease) => !leases.has(lease));
    parts.push(...(await Promise.all(fresh.map(async (lease) => leaseLine(lease, await timeToLive(lease))))), ...kvs.map(keyLine));
    fresh.forEach((lease) => leases.add(lease));
    total += kvs.length;
  }).catch((error) => {
    throw error.name === "AbortError" ? error : new Error(`${t("No file was saved.")} ${error.message}`, { cause: error });
  });
  const name = (textOf(prefix) ?? "").match(/[\p{L}\p{N}]+/gu)?.join("-").slice(0, 80) ?? "keys";
  saveFile(new Blob([headerLine(revision), ...parts, endLine()]), `${name}-at-${revision}.jsonl`);
  note(t("{number} exported.", { number: keyCount(total) }), null, "good");
}

/** Ask for a new prefix, then copy the keys to it. Unless `isCopy`, each original is deleted with its write. */
export async function copyOrRenameFolder(prefix, isCopy) {
  const target = ({ typed, existing }) => {
    const to = prefix.endsWith("/") && !typed.endsWith("/") ? `${typed}/` : typed;
    if (to.startsWith(prefix) || prefix.startsWith(to)) throw new Error(t("The old and the new prefix overlap. Choose another prefix, or go through a temporary prefix in two steps."));
    if (!may.read(to, endOf(to)) || !may.write(to, endOf(to))) throw new Error(t("Your user needs read and write permission for the new prefix."));
    return { to, overwrites: existing === "replace" };
  };
  const chosen = await ask({
    title: isCopy ? t("Copy all keys with this prefix") : t("Rename all keys with this prefix"),
    body: h("p", {}, h("code", {}, show(prefix))),
    fields: { typed: keyField(t("New prefix"), prefix), existing: overwriteField() },
    answers: [{ text: t("Preview changes"), kind: "primary", value: target }],
  });
  if (chosen) await transfer(prefix, chosen.to, { isCopy, overwrites: chosen.overwrites });
}

async function transfer(from, to, options) {
  const { isCopy } = options;
  const wanted = (await readAll(from, endOf(from))).map((kv) => ({ ...kv, key: to + kv.key.slice(from.length), source: isCopy ? null : kv }));
  const plan = await planWrites(wanted, options);
  const names = { from: show(from), to: show(to) };
  const title = isCopy ? t("Copy {from} to {to}?", names) : t("Rename {from} to {to}?", names);
  const remarks = isCopy || wanted.length < 2 ? [] : [t("Each key is renamed atomically, but the folder is not. Other clients may see keys under both prefixes until the rename ends.")];
  if (!(await confirmPlan(plan, title, isCopy ? t("Copy") : t("Rename"), remarks))) return;
  const report = await runPlan(plan, isCopy ? t("Copying keys") : t("Renaming keys"));
  if (!isCopy && !report.error) {
    const left = await read(from, endOf(from), { count_only: true }).catch((error) => void (report.error = error));
    if (left?.count) report.remarks.push(t("The old prefix {from} still has {number}.", { ...names, number: keyCount(left.count) }));
  }
  const number = keyCount(report.written);
  await report.show(isCopy ? t("{number} copied.", { number }) : t("{number} renamed.", { number }), () => transfer(from, to, options));
}

/** Delete a key, or a range if `end` is given, after a confirmation. Resolves to true if it was deleted. */
export async function confirmDeletion(key, end = "", isChanged = false) {
  const seen = await read(key, end, { count_only: true });
  if (!seen.count) {
    note(t("There is nothing to delete: {key} no longer exists.", { key: show(key) }));
    return false;
  }
  const number = keyCount(seen.count);
  const body = [
    h("p", {}, end ? t("Every key with this prefix will be deleted from the whole cluster:") : t("This key will be deleted from the whole cluster:"), " ", h("code", {}, show(key))),
    isChanged && warning(t("Nothing was deleted, because another client wrote here after the dialog opened. If you confirm again, that client's changes are deleted too.")),
  ];
  const report = ({ deleted, before }) =>
    note(`${show(key)}: ${t("{number} deleted.", { number: keyCount(deleted) })}`, before > 0n && undoAction(key, end, before));
  // The second confirmation is unconditional. Otherwise, keys that change constantly could never be deleted.
  const action = async () => ({ ...(await deleteSteps(key, end, seen, isChanged)), report });
  const answers = [{ text: t("Delete {number}", { number }), kind: "danger", action }];
  const outcome = await ask({ title: t("Delete {number}?", { number }), body, answers, closesOnConflict: true });
  return outcome instanceof Conflict ? confirmDeletion(key, end, true) : Boolean(outcome);
}

/** Return the notification action that restores a range as it was at `revision`. It is offered again until it has finished. */
function undoAction(key, end, revision) {
  let kvs; // kept for a retry, because the revision may be compacted by then
  const offer = (error) => note(`${show(key)}: ${error.message}`, [t("Try again"), () => startAction(undo)], "bad");
  const undo = async () => {
    try {
      kvs ??= await readAll(key, end, revision);
      const report = await runPlan(await planWrites(kvs), t("Restoring keys"));
      const isRetried = await report.show(t("{number} restored.", { number: keyCount(report.written) }), undo);
      if (report.error && !isRetried) offer(report.error);
    } catch (error) {
      offer(error);
    }
  };
  return [t("Undo"), () => startAction(undo)];
}
