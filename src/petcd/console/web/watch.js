// The changes page: live events, filtered by key prefix and event type.

import { bytesOf, show, toPath } from "./bytes.js";
import { button, fill, h, select } from "./dom.js";
import { live } from "./live.js";
import { t } from "./words.js";

const KEPT = 500;

export class WatchPage {
  #seen = [];
  #isPaused = false;

  constructor() {
    const draw = () => this.#draw();
    this.start = h("input", { type: "text", placeholder: t("Filter by key prefix"), "aria-label": t("Key prefix"), autocomplete: "off", spellcheck: "false", oninput: draw });
    this.kind = select([["", t("puts and deletions")], ["PUT", t("puts")], ["DELETE", t("deletions")]], "", draw, { "aria-label": t("Event type") });
    this.pause = button(t("Pause"), () => this.#toggle());
    this.list = h("ol", { class: "changes" });
    this.element = h("div", { class: "page" },
      h("header", { class: "bar" }, h("h1", {}, t("Changes")), this.pause, button(t("Clear"), () => { this.#seen = []; draw(); })),
      h("section", { class: "card" }, h("div", { class: "bar grow" }, this.start, this.kind), this.list));
    live.listen((changes) => this.#take(changes));
    draw();
  }

  #take(changes) {
    if (this.#isPaused || !changes) return;
    const at = new Date().toLocaleTimeString();
    this.#seen = [...changes.map((change) => ({ ...change, at })).reverse(), ...this.#seen].slice(0, KEPT);
    if (this.element.isConnected) this.#draw();
  }

  #toggle() {
    this.#isPaused = !this.#isPaused;
    this.pause.textContent = this.#isPaused ? t("Resume") : t("Pause");
  }

  show() {
    this.#draw();
  }

  #draw() {
    const start = bytesOf(this.start.value);
    const rows = this.#seen.filter(({ kind, kv }) => kv.key.startsWith(start) && (!this.kind.value || kind === this.kind.value));
    const none = h("li", { class: "quiet" }, t("Nothing has changed since this page was opened."));
    fill(this.list, rows.length ? rows.map(entry) : none);
  }
}

function entry({ kind, kv, isNew, at }) {
  const word = kind === "DELETE" ? t("deleted") : isNew ? t("created") : t("changed");
  return h("li", {}, h("time", { class: "quiet" }, at), h("span", { class: "quiet" }, kv.revision.toLocaleString()),
    h("span", { class: `badge ${kind === "DELETE" ? "gone" : ""}` }, word),
    h("a", { href: `#/keys/${toPath(kv.key)}` }, h("code", {}, show(kv.key))), h("span", { class: "excerpt" }, show(kv.value.slice(0, 200))));
}
