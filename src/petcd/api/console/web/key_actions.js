// Dialogs for a single key: create, rename, copy and set a TTL.

import { grant, rename, write } from "./api.js";
import { bytesOf, show, textOf } from "./bytes.js";
import { ask, h, labelled } from "./dom.js";
import { nameIn } from "./folders.js";
import { formatFor, syntaxWarning } from "./formats.js";
import { t } from "./words.js";

const SECONDS = { type: "number", min: 0, step: 1, inputmode: "numeric", placeholder: t("no expiry") };

const leaseFor = async (input) => (Number(input.value) > 0 ? grant(Number(input.value)) : "0");

export async function createKey(start, go) {
  const key = h("input", { type: "text", value: textOf(start) ?? "", autocomplete: "off", spellcheck: "false", autofocus: true });
  const value = h("textarea", { rows: 6, spellcheck: "false" });
  const seconds = h("input", SECONDS);
  const body = h("div", {}, labelled(t("Key"), key), labelled(t("Value"), value), labelled(t("TTL in seconds"), seconds));
  let warnedOf = null;
  const create = async () => {
    const [name, bytes] = [nameIn(key), bytesOf(value.value)];
    const warning = await syntaxWarning(formatFor(name, bytes), bytes);
    if (warning && warnedOf !== bytes) {
      warnedOf = bytes;
      throw new Error(t("{warning}. Choose Create again to save it anyway.", { warning }));
    }
    const { written } = await write(name, bytes, { revision: 0n, lease: await leaseFor(seconds) });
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
  const hint = kv.lease === "0" ? "" : t("The new key has the same lease, and is deleted when that lease expires.");
  await ask(title, labelled(t("New name"), name, hint), [[isCopy ? t("Copy") : t("Rename"), "primary", change]]);
};
