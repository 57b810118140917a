// Key actions other than editing: create, rename, copy, set a TTL and delete. Each action has a
// confirmation dialog, and a deletion can be undone from the history.

import { createAll, grant, pages, read, remove, rename, write } from "./api.js";
import { bytesOf, endOf, show, textOf } from "./bytes.js";
import { ask, h, labelled, note } from "./dom.js";
import { count, t } from "./words.js";

const SECONDS = { type: "number", min: 0, step: 1, inputmode: "numeric", placeholder: t("no expiry") };

/** Return the key name in an input as bytes. An unedited name keeps its original bytes, even if binary. */
function nameIn(input, key = "") {
  const name = input.value === show(key) ? key : bytesOf(input.value);
  if (!name) throw new Error(t("Enter a key name."));
  return name;
}

const leaseFor = async (input) => (Number(input.value) > 0 ? grant(Number(input.value)) : "0");

export async function createKey(start, go) {
  const key = h("input", { type: "text", value: textOf(start) ?? "", autocomplete: "off", spellcheck: "false", autofocus: true });
  const value = h("textarea", { rows: 6, spellcheck: "false" });
  const seconds = h("input", SECONDS);
  const body = h("div", {}, labelled(t("Key"), key), labelled(t("Value"), value), labelled(t("TTL in seconds"), seconds));
  const create = async () => {
    const name = nameIn(key);
    const { written } = await write(name, bytesOf(value.value), { revision: 0, lease: await leaseFor(seconds) });
    if (!written) throw new Error(t("This key already exists. Choose another name, or edit the existing key."));
    go(name);
  };
  await ask(t("New key"), body, [[t("Create"), "primary", create]]);
}

export async function setTimeToLive(kv, pane) {
  const seconds = h("input", SECONDS);
  const change = async () => {
    const { written } = await write(kv.key, kv.value, { revision: kv.revision, lease: await leaseFor(seconds) });
    if (!written) throw new Error(t("Another client changed this key. Review the current value and try again."));
    await pane.open(kv.key);
  };
  const hint = t("The key is deleted when the TTL expires. Leave the field empty for no expiry.");
  await ask(t("Set TTL"), labelled(t("TTL in seconds"), seconds, hint), [[t("Set"), "primary", change]]);
}

export const copyOrRename = (isCopy) => async (kv, pane) => {
  const name = h("input", { type: "text", value: show(kv.key), autocomplete: "off", spellcheck: "false", autofocus: true });
  const change = async () => {
    const to = nameIn(name, kv.key);
    if (!(await rename(kv, to, isCopy))) throw new Error(t("A key with that name already exists, or another client changed this key."));
    pane.go(to);
  };
  const title = isCopy ? t("Copy this key") : t("Rename this key");
  await ask(title, labelled(t("New name"), name), [[isCopy ? t("Copy") : t("Rename"), "primary", change]]);
};

/** Delete a key, or all keys with a prefix, after showing how many keys are affected. */
export async function removeKeys({ key }, pane, isPrefix = false) {
  const end = isPrefix ? endOf(key) : "";
  const there = isPrefix ? (await read(key, end, { count_only: true })).count : 1;
  const number = count(there, "{n} key", "{n} keys");
  const text = isPrefix ? t("{number} with the prefix", { number }) : t("This key will be deleted:");
  const body = h("p", {}, text, " ", h("code", {}, show(key)));
  let gone;
  const isDone = await ask(t("Delete {number}?", { number }), body, [
    [t("Delete {number}", { number }), "danger", async () => { gone = await remove(key, end); }],
  ]);
  if (!isDone) return;
  const undo = async () => {
    let restored = 0;
    for await (const page of pages(key, end, gone.before)) restored += await createAll(page.kvs.map(withoutLease));
    note(t("{number} restored.", { number: count(restored, "{n} key", "{n} keys") }), null, "good");
  };
  note(t("{number} deleted.", { number: count(gone.deleted, "{n} key", "{n} keys") }),
    [t("Undo"), () => undo().catch((error) => note(error.message, null, "bad"))]);
  pane?.leave();
}

/** Restored keys have no lease, because the original lease may have expired. */
const withoutLease = ({ key, value }) => ({ key, value });
