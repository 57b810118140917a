// Dialogs for a single key: create, rename, copy and set a TTL.

import { show } from "./bytes.js";
import { ask, warning } from "./dialogs.js";
import { h } from "./dom.js";
import { drafts } from "./drafts.js";
import { keyField, ttlField, valueField } from "./fields.js";
import { formatFor, syntaxWarning } from "./formats.js";
import { moveSteps, putSteps } from "./key_writes.js";
import { t } from "./words.js";

export const keyName = (key) => h("p", {}, h("code", {}, show(key)));

export async function createKey(start, go) {
  let warnedOf = null;
  const create = async ({ key, value, ttl }) => {
    const invalid = await syntaxWarning(formatFor(key, value), value);
    if (invalid && warnedOf !== value) {
      warnedOf = value;
      throw new Error(t("{warning}. Choose Create again to save it anyway.", { warning: invalid }));
    }
    return { ...(await putSteps({ key, value, base: null, ttl })), report: () => go(key) };
  };
  const fields = { key: keyField(t("Key"), start), value: valueField(t("Value")), ttl: ttlField() };
  await ask({ title: t("New key"), fields, answers: [{ text: t("Create"), kind: "primary", action: create }] });
}

export async function setTimeToLive(base, pane) {
  const { key, value } = base;
  const change = async ({ ttl }) => ({ ...(await putSteps({ key, value, base, lease: "0", ttl })), report: (kv) => pane.written(kv, base) });
  const fields = { ttl: ttlField(t("The key is deleted when the TTL expires. Leave the field empty for no expiry.")) };
  await ask({ title: t("Set TTL"), body: keyName(key), fields, answers: [{ text: t("Set"), kind: "primary", action: change }] });
}

/** The draft is read now, because the user may have continued to type while the rename was unconfirmed. */
function moveDraft(source, key, revision, keepsEdits) {
  const draft = drafts.get(source.key);
  drafts.remove(source.key);
  if (draft && keepsEdits) drafts.set(key, draft.revision === source.revision ? { ...draft, revision } : draft);
}

export const copyOrRename = (isCopy) => async (source, pane) => {
  const draft = drafts.get(source.key);
  const answer = (text, kind, keepsEdits) => ({
    text,
    kind,
    action: async ({ key }) => ({
      ...(await moveSteps(source, key, isCopy)),
      report({ revision }) {
        if (!isCopy) moveDraft(source, key, revision, keepsEdits);
        pane.go(key);
      },
    }),
  });
  const answers = isCopy || !draft ? [answer(isCopy ? t("Copy") : t("Rename"), "primary", true)]
    : [answer(t("Rename and discard my edits"), "", false), answer(t("Rename and keep my edits"), "primary", true)];
  const unsaved = isCopy ? t("The copy gets the saved value. Your unsaved edits stay with the original key.")
    : t("This key has unsaved edits. The new key gets the saved value. Keep the edits in the editor, or discard them?");
  const hint = source.lease === "0" ? "" : t("The new key has the same lease, and is deleted when that lease expires.");
  await ask({
    title: isCopy ? t("Copy this key") : t("Rename this key"),
    body: [keyName(source.key), draft && warning(unsaved)],
    fields: { key: keyField(t("New name"), source.key, hint) },
    answers,
  });
};
