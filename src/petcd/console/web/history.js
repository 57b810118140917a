// A key's history, newest first. Each version is found by reading at the revision before the next version.

import { get } from "./api.js";
import { show, size } from "./bytes.js";
import { showDiff } from "./diff.js";
import { button, changeButton, fill, h } from "./dom.js";
import { FORMATS } from "./formats.js";
import { t } from "./words.js";

const PAGE = 10;
const readable = (bytes) => FORMATS.json.read(bytes) ?? FORMATS.hex.read(bytes);

/** Render a key's versions. Each older version has a button that calls `restore(value)`. */
export function showHistory(kv, restore) {
  const list = h("ol", { class: "history" });
  const foot = h("div", { class: "bar" });
  let [next, newer] = [kv, null];

  async function more() {
    fill(foot, h("span", { class: "quiet" }, t("Loading…")));
    let end = "";
    for (let read = 0; read < PAGE && !end; read += 1) {
      list.append(entry(next, newer, kv, restore));
      newer = next;
      if (next.version === 1) end = t("The key was created at this revision. Values from before a deletion are not shown.");
      else {
        try {
          next = await get(kv.key, next.revision - 1);
        } catch (error) {
          end = error.message;
        }
      }
    }
    fill(foot, end ? h("span", { class: "quiet" }, end) : button(t("Older"), more));
  }
  more();
  return h("div", { class: "past" }, list, foot);
}

function entry(kv, newer, latest, restore) {
  const isLatest = kv.revision === latest.revision;
  const body = h("div", {});
  const open = ({ target }) => {
    if (!target.open || body.childElementCount) return;
    fill(body,
      isLatest ? h("p", { class: "quiet" }, t("This is the current value.")) : showDiff(readable(latest.value), readable(kv.value)),
      !isLatest && changeButton(t("Load this value into the editor"), () => restore(kv.value)));
  };
  return h("li", {}, h("details", { ontoggle: open },
    h("summary", {}, h("b", {}, kv.revision.toLocaleString()), h("span", { class: "quiet" }, `v${kv.version}, ${size(kv.value.length)}`),
      h("span", { class: "excerpt" }, show(kv.value.slice(0, 80)))), body));
}
