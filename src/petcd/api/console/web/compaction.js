// The "Compact history" dialog. By default it keeps the recent history, which watchers need in order to resume.

import { call } from "./api.js";
import { ask, fill, h, labelled, note } from "./dom.js";
import { t } from "./words.js";

const KEPT_BY_DEFAULT = 1000;

/** Ask how much of the history up to the current `revision` to keep, and compact the rest. Returns whether it compacted. */
export async function compact(revision) {
  const field = h("input", { type: "number", min: 0, step: 1, inputmode: "numeric", value: KEPT_BY_DEFAULT, oninput: preview });
  const effect = h("p", { role: "status" });

  /** Return the revision to compact at. Throws if the field does not allow a compaction. */
  function target() {
    if (!/^\d+$/.test(field.value)) throw new Error(t("Enter the number of revisions to keep, as a whole number."));
    const first = revision - BigInt(field.value);
    if (first <= 1) throw new Error(t("There is nothing to discard: the cluster is only at revision {revision}. Enter a smaller number.", { revision: revision.toLocaleString() }));
    return first;
  }

  function preview() {
    try {
      const values = { first: target().toLocaleString(), revision: revision.toLocaleString() };
      fill(effect, target() === revision ? h("b", {}, t("All history will be discarded.")) : t("History before revision {first} will be discarded. The current revision is {revision}.", values));
    } catch (error) {
      fill(effect, h("span", { class: "quiet" }, error.message));
    }
  }

  async function start() {
    try {
      await call("v3/kv/compaction", { revision: target(), physical: true }, { timeoutMs: 0 });
    } catch (error) {
      throw error.message.includes("has been compacted") ? new Error(t("That history has already been compacted. To discard more, enter a smaller number.")) : error;
    }
  }

  preview();
  const text = t("Compaction permanently discards earlier values of all keys, on every member. Clients that are watching from an older revision must read the keys again. Current values and the quorum are not affected.");
  const body = h("div", {}, h("p", {}, text), labelled(t("Recent revisions to keep"), field), effect);
  if (!(await ask(t("Compact the whole cluster's history?"), body, [[t("Compact"), "danger", start]]))) return false;
  note(t("History compacted."), null, "good");
  return true;
}
