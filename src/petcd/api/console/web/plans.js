// Plans and runs a write of many keys. Import, undo, and copying or renaming a folder all use it.
//
// A plan compares the wanted keys with the cluster. Its steps (see batches.js) apply only if the keys
// are still as the plan saw them. No step turns a leased key into a permanent key.

import { getAll, writeAll } from "./batches.js";
import { ask, warning } from "./dialogs.js";
import { h } from "./dom.js";
import { choiceField } from "./fields.js";
import { Report, keyCount, keyList, withProgress } from "./jobs.js";
import { t } from "./words.js";

/** The field that decides whether existing keys are overwritten. */
export const overwriteField = () =>
  choiceField(t("If a key already exists"), [["keep", t("Keep the existing key")], ["replace", t("Overwrite the existing key")]], { name: "existing" });

/** Plan to write `wanted`, a list of {key, value, lease, source}. With `inheritsLease`, a wanted key
 * without a lease keeps the lease of the existing key. */
export async function planWrites(wanted, { overwrites = false, inheritsLease = false } = {}) {
  const existing = await withProgress(t("Checking existing keys"), (job) => getAll(wanted.map(({ key }) => key), job));
  const plan = { steps: [], report: new Report(wanted.length) };
  for (const kv of wanted) {
    const current = existing.get(kv.key);
    const lease = inheritsLease && current && kv.lease === "0" ? current.lease : kv.lease;
    const isSame = current?.value === kv.value && current.lease === lease;
    if (isSame && !kv.source) plan.report.same += 1;
    else if (current && !isSame && !overwrites) plan.report.skip("exists", kv);
    else if (current && current.lease !== "0" && lease === "0") plan.report.skip("leased", kv);
    else plan.steps.push({ ...kv, lease, revision: current?.revision ?? 0n });
  }
  return plan;
}

/** Show what a plan would do, and resolve to true if the user confirms it. */
export function confirmPlan({ steps, report }, title, verb, remarks = []) {
  const leased = steps.filter(({ lease }) => lease !== "0").length;
  const { created = [], overwritten = [] } = Object.groupBy(steps, ({ revision }) => (revision ? "overwritten" : "created"));
  const list = (text, some) => (some.length ? keyList(text, some.map(({ key }) => key)) : h("p", {}, text));
  const facts = [
    report.same > 0 && t("{number} already up to date.", { number: keyCount(report.same) }),
    leased > 0 && t("{number} with a lease. These keys are deleted when their lease expires.", { number: keyCount(leased) }),
  ];
  const body = [list(t("{number} to create.", { number: keyCount(created.length) }), created),
    overwritten.length > 0 && list(t("{number} to overwrite.", { number: keyCount(overwritten.length) }), overwritten),
    facts.filter(Boolean).map((fact) => h("p", {}, fact)), report.details(), remarks.map(warning)];
  return ask({ title, body, answers: [{ text: verb, kind: overwritten.length ? "danger" : "primary", value: true }] });
}

/** Run a plan, and return its report. An error or the Stop button ends the run and is recorded in the report. */
export async function runPlan({ steps, report }, title, recreate) {
  try {
    await withProgress(title, (job) => writeAll(steps, job, report, recreate));
  } catch (error) {
    report.error = error;
  }
  return report;
}
