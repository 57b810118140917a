// The "Compact history" dialog. By default it keeps the recent history, which watchers need in order to resume.

import { call, read } from "./api.js";
import { ask } from "./dialogs.js";
import { fill, h, note } from "./dom.js";
import { isKind, nullIf } from "./errors.js";
import { textField } from "./fields.js";
import { t } from "./words.js";

const KEPT_BY_DEFAULT = 1000;

/** Ask how much of the history up to the current `revision` to keep, and compact the rest. */
export async function compact(revision) {
  const first = textField(t("Recent revisions to keep"), target, { inputmode: "numeric", value: KEPT_BY_DEFAULT });
  const effect = h("p", { role: "status" });

  /** Return the revision to compact at. Throws if the field does not allow a compaction. */
  function target(text) {
    if (!/^\d+$/.test(text.trim())) throw new Error(t("Enter the number of revisions to keep, as a whole number."));
    const oldest = revision - BigInt(text);
    if (oldest <= 1) throw new Error(t("There is nothing to discard: the cluster is only at revision {revision}. Enter a smaller number.", { revision: revision.toLocaleString() }));
    return oldest;
  }

  function preview() {
    try {
      const values = { first: first.read().toLocaleString(), revision: revision.toLocaleString() };
      fill(effect, first.read() === revision ? h("b", {}, t("All history will be discarded.")) : t("History before revision {first} will be discarded. The current revision is {revision}.", values));
    } catch (error) {
      fill(effect, h("span", { class: "quiet" }, error.message));
    }
  }

  const text = t("Compaction permanently discards earlier values of all keys, on every member. Clients that are watching from an older revision must read the keys again. Current values and the quorum are not affected.");
  const answers = [{ text: t("Compact"), kind: "danger", action: (values) => compactionSteps(values.first) }];
  await ask({ title: t("Compact the whole cluster's history?"), body: h("p", {}, text), fields: { first }, footer: effect, answers, oninput: preview });
}

const compactionSteps = (revision) => ({
  send: () => call("v3/kv/compaction", { revision, physical: true }, { timeoutMs: 0 }).catch((error) => {
    throw isKind(error, "compacted") ? new Error(t("That history has already been compacted. To discard more, enter a smaller number.")) : error;
  }),
  check: async () => !(await read("\0", "", { revision: revision - 1n, count_only: true }).catch(nullIf("compacted"))),
  report: () => note(t("History compacted."), null, "good"),
});
