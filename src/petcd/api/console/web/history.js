// A key's history, newest first. Each version is found by reading at the revision before the next version.
// The versions from before a deletion are found the same way, starting at the deletion's revision.

import { call, get } from "./api.js";
import { headOf, show, size, toBase64 } from "./bytes.js";
import { findDeletions } from "./deletions.js";
import { showDiff } from "./diff.js";
import { button, changeButton, fill, h } from "./dom.js";
import { diffText } from "./formats.js";
import { may } from "./permissions.js";
import { t } from "./words.js";

const PAGE = 10;
const quiet = (text) => h("span", { class: "quiet" }, text);

/** Render a key's versions. `current` is its key-value pair, or null if the key does not exist. Each
 * older version has a button that calls `restore(kv)`. `signal` ends the search for deletions. */
export function showHistory(key, current, restore, signal) {
  const view = { key, current, restore, signal };
  return h("div", { class: "past" }, current ? versions(view, current.revision, () => searchButton(view)) : beforeDeletion(view));
}

/** Render the time and the user of a change. etcd and older members know neither. */
function author(key, revision) {
  const place = h("span", { class: "quiet author" });
  const request = { key: toBase64(key), revision: String(revision), limit: 1, keys_only: true, serializable: true };
  call("console/api/changes", request, { isBackground: true }).catch(() => ({})).then(({ changes: [found] = [] }) => {
    const change = found?.kv.mod_revision === String(revision) ? found : {};
    const time = change.time_ms ? new Date(Number(change.time_ms)).toLocaleString() : t("time unknown");
    fill(place, `${time}, ${change.is_user_known ? change.user || t("no user") : t("user unknown")}`);
  });
  return place;
}

/** The search makes the server read all of its history, so an existing key starts it only on request. */
function searchButton(view) {
  const place = h("div", {}, button(t("Look for versions from before a deletion"), () => fill(place, beforeDeletion(view))));
  return place;
}

/** Render the versions from `revision` back to the key's creation, followed by `earlier(created)`. */
function versions(view, revision, earlier) {
  const list = h("ol", { class: "history" });
  const foot = h("div", { class: "older" });
  async function more() {
    fill(foot, quiet(t("Loading…")));
    try {
      for (let read = 0; read < PAGE; read += 1) {
        const kv = revision === view.current?.revision ? view.current : await get(view.key, revision);
        list.append(entry(view, kv));
        if (kv.version === 1n) return fill(foot, quiet(t("The key was created at this revision.")), earlier(kv.revision));
        revision = kv.revision - 1n;
      }
      return fill(foot, button(t("Older"), more));
    } catch (error) {
      return fill(foot, quiet(error.message));
    }
  }
  more();
  return [list, foot];
}

/** Render the key's deletions, each with the versions that preceded it. */
function beforeDeletion(view) {
  const place = h("div", {}, quiet(t("No deletion of this key has been found so far. Compacted history cannot be searched.")));
  const deletions = [];
  const before = (limit) => {
    const revision = deletions.findLast((each) => each < limit);
    if (!revision) return null;
    const earlier = (created) => {
      const next = h("div", {}, button(t("Older"), () => fill(next, before(created))));
      return deletions[0] < created && next;
    };
    return [h("h3", {}, t("Deleted at revision {revision}", { revision: revision.toLocaleString() })), h("p", {}, author(view.key, revision)),
      versions(view, revision - 1n, earlier)];
  };
  const take = (found) => {
    const known = deletions.length;
    for (const { revision } of found) if (revision < (view.current?.revision ?? Infinity)) deletions.push(revision);
    if (deletions.length > known) fill(place, before(Infinity));
  };
  findDeletions([{ start: view.key, end: "" }], take, view.signal).catch((error) => place.append(h("p", { class: "fault" }, error.message)));
  return place;
}

function entry({ key, current, restore }, kv) {
  const body = h("div", {});
  const open = ({ target }) => {
    if (!target.open || body.childElementCount) return;
    if (kv === current) fill(body, h("p", { class: "quiet" }, t("This is the current value.")));
    else {
      fill(body, showDiff(current ? diffText(current.value) : null, diffText(kv.value)),
        may.write(key) && changeButton(t("Load this value into the editor"), () => restore(kv)));
    }
  };
  return h("li", {}, h("details", { ontoggle: open },
    h("summary", {}, h("b", {}, kv.revision.toLocaleString()), quiet(`v${kv.version}, ${size(kv.value.length)}`), author(key, kv.revision),
      h("span", { class: "excerpt" }, show(headOf(kv.value, 80)))), body));
}
