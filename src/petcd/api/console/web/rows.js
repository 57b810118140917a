// A virtualized list: only the visible rows exist as elements.
//
// The list keeps the focus and marks one row as active. The arrow keys, Home, End, Page Up and Page
// Down move the active row.

import { fill, h } from "./dom.js";

const ROW_PX = 32;

export class Rows {
  #rows = [];
  #active = 0;
  #drawing = false;

  /** `draw(row)` returns {content, ...attributes}. `choose(row)` handles a click or Enter, and
   * `step(row, key)` the left and right arrows. `near(row)` is called when a row scrolls into view,
   * and `painted()` after each redraw. */
  constructor({ label, role, draw, choose, step = () => {}, near = () => {}, painted = () => {} }) {
    Object.assign(this, { draw, choose, step, near, painted, role });
    // Rows can be redrawn between mousedown and mouseup, so clicks are resolved by position.
    this.space = h("div", { class: "space", onclick: (event) => this.#click(event) });
    this.element = h("div", {
      class: "rows", role, tabindex: 0, "aria-label": label,
      onscroll: () => this.#schedule(),
      onkeydown: (event) => this.#key(event),
    }, this.space);
    new ResizeObserver(() => this.#schedule()).observe(this.element);
  }

  get active() {
    return this.#rows[this.#active];
  }

  show(rows) {
    const before = this.active;
    this.#rows = rows;
    this.space.style.height = `${rows.length * ROW_PX}px`; // before the next paint, so that `activate` can scroll to a new row
    const at = before ? rows.indexOf(before) : -1;
    this.#active = at >= 0 ? at : Math.min(this.#active, Math.max(0, rows.length - 1));
    this.#schedule();
  }

  activate(at, isSeen = true) {
    this.#active = Math.max(0, Math.min(at, this.#rows.length - 1));
    const [top, { scrollTop, clientHeight }] = [this.#active * ROW_PX, this.element];
    if (isSeen && top < scrollTop) this.element.scrollTop = top;
    else if (isSeen && top + ROW_PX > scrollTop + clientHeight) this.element.scrollTop = top + ROW_PX - clientHeight;
    this.#schedule();
  }

  find(test) {
    return this.#rows.findIndex(test);
  }

  #schedule() {
    if (this.#drawing) return;
    this.#drawing = true;
    requestAnimationFrame(() => {
      this.#drawing = false;
      this.#paint();
    });
  }

  #paint() {
    const { scrollTop, clientHeight } = this.element;
    const first = Math.max(0, Math.floor(scrollTop / ROW_PX) - 5);
    const last = Math.min(this.#rows.length, Math.ceil((scrollTop + clientHeight) / ROW_PX) + 5);
    const seen = [];
    for (let at = first; at < last; at += 1) seen.push(this.#element(at));
    fill(this.space, seen);
    this.element.setAttribute("aria-activedescendant", this.#rows.length ? `row-${this.#active}` : "");
    this.#rows.slice(first, last).forEach(this.near);
    this.painted();
  }

  #element(at) {
    const row = this.#rows[at];
    const { content, ...attributes } = this.draw(row);
    const isActive = at === this.#active;
    const element = h("div", {
      id: `row-${at}`,
      role: this.role === "tree" ? "treeitem" : "option",
      ...attributes,
      class: `row ${isActive ? "active" : ""} ${attributes.class ?? ""}`,
    }, content);
    element.style.top = `${at * ROW_PX}px`;
    return element;
  }

  #click(event) {
    const at = Math.floor((event.clientY - this.space.getBoundingClientRect().top) / ROW_PX);
    if (!this.#rows[at]) return;
    this.activate(at, false);
    this.choose(this.active);
  }

  #key(event) {
    if (event.ctrlKey || event.metaKey || event.altKey) return;
    const page = Math.floor(this.element.clientHeight / ROW_PX) - 1;
    const steps = { ArrowDown: 1, ArrowUp: -1, PageDown: page, PageUp: -page, Home: -Infinity, End: Infinity };
    if (event.key in steps) this.activate(this.#active + steps[event.key]);
    else if (!this.active) return;
    else if (event.key === "Enter" || event.key === " ") this.choose(this.active);
    else if (event.key === "ArrowLeft" || event.key === "ArrowRight") this.step(this.active, event.key);
    else return;
    event.preventDefault();
  }
}
