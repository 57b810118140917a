// A list that shows its first items, and more of them at each click on "and N more".

import { button, fill, h } from "./dom.js";
import { t } from "./words.js";

const PER_CLICK = 200;

/**
 * How many items each expanded list shows, so that a list stays expanded when its page is redrawn.
 * @type {Map<string, number>}
 */
const expanded = new Map();

/**
 * @template T
 * @param {string} name Identifies the list across redraws.
 * @param {T[]} items
 * @param {(item: T) => unknown} render
 * @param {number} first How many items to show before the first click.
 * @returns {HTMLElement}
 */
export function partialList(name, items, render, first) {
  // `update` in refresh.js must replace the whole list, because the button holds these items.
  const element = h("div", { class: "partial", "data-whole": true });
  const draw = () => {
    const shown = expanded.get(name) ?? first;
    const expand = () => {
      expanded.set(name, shown + PER_CLICK);
      draw();
    };
    const hidden = items.length - shown;
    return fill(element, items.slice(0, shown).map(render), hidden > 0 && button(t("and {n} more", { n: hidden.toLocaleString() }), expand, "link"));
  };
  return draw();
}
