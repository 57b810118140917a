// A card with a table that shows a long list in parts, and says how many items the whole list has.
//
// Callers pass the complete list, after any filter. Only the rows that are shown are built, so building
// a row may send requests.

import { button, fill, h } from "./dom.js";
import { update } from "./refresh.js";
import { t } from "./words.js";

const ROWS_PER_PART = 100;
const REQUESTS_AT_ONCE = 4; // browsers allow six connections per host, and the watches use up to two

/** Call `work` for each item, a few items at a time. Returns the results in order. */
export async function mapInTurns(items, work) {
  const results = [];
  const waiting = items.entries();
  const worker = async () => {
    try {
      for (const [at, item] of waiting) results[at] = await work(item);
    } catch (error) {
      Array.from(waiting); // leave nothing for the other workers
      throw error;
    }
  };
  await Promise.all(Array.from({ length: REQUESTS_AT_ONCE }, worker));
  return results;
}

export class Listing {
  #items = [];
  #limit;
  #drawn = 0; // counts the redraws; only the latest is shown
  #rows = h("tbody", {});
  #total = h("span", { class: "quiet" });
  #foot = h("div", { class: "bar" });

  /** `row(item)` returns a table row, a promise of one, or null if the item is gone. A row with a
   * button needs a `data-key` that identifies what the button changes. */
  constructor({ title, heads, row, hint = "", rowsPerPart = ROWS_PER_PART }) {
    this.#limit = rowsPerPart;
    this.row = row;
    this.table = h("div", { class: "scroll", hidden: true }, h("table", {}, h("thead", {}, h("tr", {}, heads.map((text) => h("th", {}, text)))), this.#rows));
    this.hint = h("small", { hidden: true }, hint);
    this.element = h("section", { class: "card listing", "aria-label": title }, h("div", { class: "bar" }, h("h2", {}, title), this.#total), this.table, this.#foot, this.hint);
  }

  /** Show the items, or the text `empty` if there are none. With `isCut`, the items are only the start of the list. */
  async show(items, empty, isCut = false) {
    this.#items = items;
    const drawn = (this.#drawn += 1);
    const rows = await mapInTurns(items.slice(0, this.#limit), (item) => drawn === this.#drawn && this.row(item));
    if (drawn !== this.#drawn) return;
    update(this.#rows, rows);
    this.table.hidden = !items.length;
    this.hint.hidden = !items.length || !this.hint.textContent;
    this.#total.textContent = items.length ? `${items.length.toLocaleString()}${isCut ? "+" : ""}` : "";
    const part = t("Showing {shown} of {total}.", { shown: rows.length.toLocaleString(), total: items.length.toLocaleString() });
    fill(this.#foot, !items.length && h("span", { class: "quiet" }, empty),
      items.length > rows.length && [h("span", { class: "quiet" }, part), button(t("Show more"), () => this.#more())]);
  }

  #more() {
    this.#limit += ROWS_PER_PART;
    return this.show(this.#items, "");
  }
}
