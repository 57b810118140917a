// Operations on all keys with a prefix: export, copy, rename and delete. Deleting a single key and
// undoing a deletion are here too.

import { call, pages, read, timeToLive } from "./api.js";
import { bytesOf, endOf, show, textOf, toBase64 } from "./bytes.js";
import { ask, attempt, h, labelled, note } from "./dom.js";
import { endLine, headerLine, keyLine, leaseLine } from "./dump_format.js";
import { keyCount, withProgress } from "./jobs.js";
import { may } from "./permissions.js";
import { confirmPlan, overwriteField, planWrites, runPlan } from "./plans.js";
import { t } from "./words.js";

const PAGE_KEYS = 500;
const DELETE_TIMEOUT_MS = 120000;

/** Return the key name in an input as bytes. If the name still starts with `original` as displayed,
 * that part keeps its bytes, even if they are binary. */
export function nameIn(input, original = "") {
  const shown = show(original);
  const name = input.value.startsWith(shown) ? original + bytesOf(input.value.slice(shown.length)) : bytesOf(input.value);
  if (!name) throw new Error(t("Enter a key name."));
  return name;
}

/** Call `take(kvs)` with each page of a range, read at one revision (0 for the current one). Returns that revision. */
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
  });
  const name = (textOf(prefix) ?? "").match(/[\p{L}\p{N}]+/gu)?.join("-").slice(0, 80) ?? "keys";
  const link = h("a", { href: URL.createObjectURL(new Blob([headerLine(revision), ...parts, endLine()])), download: `${name}-at-${revision}.jsonl` });
  link.click();
  URL.revokeObjectURL(link.href);
  note(t("{number} exported.", { number: keyCount(total) }), null, "good");
}

/** Ask for a new prefix, then copy the keys to it. Unless `isCopy`, each original is deleted with its write. */
export async function copyOrRenameFolder(prefix, isCopy) {
  const name = h("input", { type: "text", value: show(prefix), autocomplete: "off", spellcheck: "false", autofocus: true });
  const overwrite = overwriteField();
  const target = () => {
    const typed = nameIn(name, prefix);
    const to = prefix.endsWith("/") && !typed.endsWith("/") ? `${typed}/` : typed;
    if (to.startsWith(prefix) || prefix.startsWith(to)) throw new Error(t("The old and the new prefix overlap. Choose another prefix, or go through a temporary prefix in two steps."));
    if (!may.read(to, endOf(to)) || !may.write(to, endOf(to))) throw new Error(t("Your user needs read and write permission for the new prefix."));
    return to;
  };
  const body = h("div", {}, h("p", {}, h("code", {}, show(prefix))), labelled(t("New prefix"), name), overwrite.element);
  const to = await ask(isCopy ? t("Copy all keys with this prefix") : t("Rename all keys with this prefix"), body, [[t("Preview changes"), "primary", target]]);
  if (to) await transfer(prefix, to, { isCopy, overwrites: overwrite.isChosen() });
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
  report.show(isCopy ? t("{number} copied.", { number }) : t("{number} renamed.", { number }), () => attempt(() => transfer(from, to, options)));
}

/** Delete a range in one transaction. With a `revision`, nothing is deleted if a key was written after it. */
async function deleteRange(key, end, revision) {
  const range = { key: toBase64(key), range_end: toBase64(end) };
  const compare = revision ? [{ ...range, target: "MOD", result: "LESS", mod_revision: revision + 1n }] : [];
  const { succeeded, responses, header } = await call("v3/kv/txn", { compare, success: [{ request_delete_range: range }] }, { timeoutMs: DELETE_TIMEOUT_MS });
  return succeeded && { deleted: Number(responses[0].response_delete_range.deleted ?? 0), before: BigInt(header.revision) - 1n };
}

/** Delete a key, or a range if `end` is given, after a confirmation. Resolves to true if it was deleted. */
export async function confirmDeletion(key, end = "", isChanged = false) {
  const seen = await read(key, end, { count_only: true });
  const number = keyCount(seen.count);
  const body = h("div", { class: "plan" },
    h("p", {}, end ? t("Every key with this prefix will be deleted from the whole cluster:") : t("This key will be deleted from the whole cluster:"), " ", h("code", {}, show(key))),
    isChanged && h("p", { class: "notice" }, t("Nothing was deleted, because another client wrote here after the dialog opened. If you confirm again, that client's changes are deleted too.")));
  // The second confirmation is unconditional. Otherwise, keys that change constantly could never be deleted.
  const gone = await ask(t("Delete {number}?", { number }), body, [
    [t("Delete {number}", { number }), "danger", async () => (await deleteRange(key, end, isChanged ? 0n : seen.revision)) || "changed"],
  ]);
  if (gone === "changed") return confirmDeletion(key, end, true);
  if (gone) note(t("{number} deleted.", { number: keyCount(gone.deleted) }), gone.deleted > 0 && undoAction(key, end, gone.before));
  return Boolean(gone);
}

/** Return the notification action that restores a range as it was at `revision`. */
function undoAction(key, end, revision) {
  let kvs; // kept for a retry, because the revision may be compacted by then
  const undo = async () => {
    try {
      kvs ??= await readAll(key, end, revision);
      const report = await runPlan(await planWrites(kvs), t("Restoring keys"));
      report.show(t("{number} restored.", { number: keyCount(report.written) }), undo);
    } catch (error) {
      note(error.message, [t("Try again"), undo], "bad");
    }
  };
  return [t("Undo"), undo];
}
