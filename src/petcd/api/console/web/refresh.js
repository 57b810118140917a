// Helpers for the parts of a page that refresh themselves.

import { fill, h } from "./dom.js";
import { saveFocus } from "./focus.js";

/** Runs `work` repeatedly while the tab is visible and `isWanted()` is true. `work` returns the
 * milliseconds until its next run, and must not throw. */
export class Poller {
  #timer = null;
  #runs = 0;

  constructor(work, isWanted) {
    Object.assign(this, { work, isWanted });
    document.addEventListener("visibilitychange", () => this.#runs && this.run());
  }

  /** Run `work` now. Its argument tells whether no newer run has started in the meantime. */
  async run() {
    clearTimeout(this.#timer);
    const run = (this.#runs += 1);
    if (document.hidden || !this.isWanted()) return;
    const delayMs = await this.work(() => run === this.#runs);
    if (run === this.#runs) this.#timer = setTimeout(() => this.run(), delayMs);
  }
}

/** Like `fill`, but keep the nodes that have not changed, so that a refresh interrupts no click and
 * no text selection. A kept control keeps its listeners: give its row a `data-key`. */
export function update(element, ...children) {
  const restoreFocus = saveFocus(element);
  merge(element, h("div", {}, children));
  restoreFocus();
}

function merge(old, fresh) {
  const nodes = [...fresh.childNodes];
  if (nodes.length !== old.childNodes.length) return fill(old, nodes);
  return [...old.childNodes].forEach((node, at) => {
    if (node.open) nodes[at].open = true; // a <details> element that the user has expanded
    if (node.isEqualNode(nodes[at])) return;
    if (!node.matches?.("button, [data-whole]") && node.cloneNode().isEqualNode(nodes[at].cloneNode())) merge(node, nodes[at]);
    else node.replaceWith(nodes[at]);
  });
}
