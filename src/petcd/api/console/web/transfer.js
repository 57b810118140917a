// The page that exports keys to a file and imports keys from a file.

import { call } from "./api.js";
import { bytesOf, show } from "./bytes.js";
import { startAction } from "./dialogs.js";
import { button, h, labelled, select } from "./dom.js";
import { nullIf } from "./errors.js";
import { exportFolder } from "./folders.js";
import { readImport } from "./import_formats.js";
import { keyCount } from "./jobs.js";
import { may } from "./permissions.js";
import { confirmPlan, overwriteField, planWrites, runPlan } from "./plans.js";
import { t } from "./words.js";

export class TransferPage {
  constructor() {
    this.start = h("input", { type: "text", placeholder: "/config/", autocomplete: "off", spellcheck: "false" });
    this.file = h("input", { type: "file", accept: ".jsonl,.json,.txt" });
    this.overwrite = overwriteField();
    this.leases = select([["skip", t("Skip the key")], ["recreate", t("Recreate the lease with its full TTL")]], "skip", () => null, { name: "leases" });
    this.fault = h("p", { class: "fault", role: "alert" });
    const importCard = h("section", { class: "card change" }, h("h2", {}, t("Import")),
      labelled(t("File"), this.file, t("The output of petcd dump or etcdctl get -w json, or a JSON object of keys and values.")),
      this.overwrite.element, labelled(t("If a key's lease does not exist in this cluster"), this.leases),
      h("div", { class: "actions" }, button(t("Preview changes"), () => startAction(() => this.#import()), "primary")), this.fault);
    this.element = h("div", { class: "page narrow" },
      h("header", { class: "bar" }, h("h1", {}, t("Import and export"))),
      h("section", { class: "card" }, h("h2", {}, t("Export")), labelled(t("Key prefix"), this.start, t("Leave empty for all keys.")),
        h("div", { class: "actions" }, button(t("Save as a file"), () => startAction(() => exportFolder(bytesOf(this.start.value))), "primary"))),
      importCard);
    may.listen(() => (importCard.hidden = !may.writeSome()));
  }

  async #import() {
    const options = { overwrites: this.overwrite.read() === "replace", recreates: this.leases.value === "recreate" };
    const file = await this.#readFile().catch((error) => void (this.fault.textContent = `${error.message} ${t("Nothing was imported.")}`));
    if (!file) return;
    this.fault.textContent = "";
    await importFile(file, options);
  }

  async #readFile() {
    const [chosen] = this.file.files;
    if (!chosen) throw new Error(t("Choose a file first."));
    const file = readImport(new Uint8Array(await chosen.arrayBuffer()));
    const denied = file.pairs.find(({ key }) => !may.read(key) || !may.write(key));
    if (denied) throw new Error(t("Your user needs read and write permission for {key}.", { key: show(denied.key) }));
    return file;
  }
}

async function importFile(file, { overwrites, recreates }) {
  const { pairs, ttls } = file;
  const warnings = [...file.warnings];
  const plan = await planWrites(pairs, { overwrites, inheritsLease: true });
  if (plan.steps.some(({ lease }) => lease !== "0")) {
    if (!recreates) warnings.push(t("Keys whose lease does not exist in this cluster will be skipped."));
    else if (!ttls.size) warnings.push(t("etcdctl does not export TTLs, so leases cannot be recreated and their keys will be skipped. To choose a TTL, use petcd load --leased-keys."));
  }
  if (!(await confirmPlan(plan, t("Import this file?"), t("Import"), warnings))) return;
  const report = await runPlan(plan, t("Importing keys"), (lease) => recreates && recreateLease(lease, ttls.get(lease)));
  await report.show(t("{number} written.", { number: keyCount(report.written) }), () => importFile(file, { overwrites, recreates }));
}

/** Grant a lease with its original ID, as `petcd load` does. Returns false if the file has no TTL for the lease. */
async function recreateLease(lease, seconds) {
  if (!seconds) return false;
  await call("v3/lease/grant", { ID: lease, TTL: seconds }).catch(nullIf("leaseExists"));
  return true;
}
