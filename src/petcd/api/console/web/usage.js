// The overview's cards on what fills the database and on which clients load the cluster. They show the
// data of `petcd usage` and `petcd top`.

import { call } from "./api.js";
import { fromBase64, headOf, show, size, toBase64, toPath } from "./bytes.js";
import { numbers, short, svg } from "./charts.js";
import { h, select } from "./dom.js";
import { table } from "./members.js";
import { Poller, update } from "./refresh.js";
import { count, t } from "./words.js";

const USAGE_EVERY_MS = 30000; // a measurement reads the whole database
const RETRY_MS = 2000;
const TOP_EVERY_MS = 3000;
const PREFIXES_SHOWN = 10;
const KEYS_SHOWN = 3;
const CLIENTS_SHOWN = 5;

const remark = (text) => h("p", { class: "quiet" }, text);

function stored(row = {}) {
  const values = numbers(row, ["keys", "live_bytes", "history_bytes", "writes"]);
  return { ...row, ...values, name: fromBase64(row.name), bytes: values.live_bytes + values.history_bytes };
}

/** A horizontal bar. `parts` are rows of [class, share of the width]. */
export function meter(...parts) {
  let x = 0;
  const percent = (share) => `${(100 * share).toFixed(2)}%`;
  return svg("svg", { class: "meter", "aria-hidden": "true" }, parts.map(([kind, share]) => {
    x += share;
    return svg("rect", { class: kind, x: percent(x - share), width: percent(share), height: "100%" });
  }));
}

export class UsageCard {
  #prefix = "";
  #trail = h("div", { class: "trail" });
  #body = h("div", { class: "stack" });
  element = h("section", { class: "card usage" },
    h("div", { class: "bar" }, h("h2", {}, t("Usage by prefix")), h("span", { class: "legend live" }, t("Current values")), h("span", { class: "legend past" }, t("History"))),
    this.#trail, this.#body);
  poller = new Poller((isCurrent) => this.#refresh(isCurrent), () => this.element.isConnected);

  /** Show the level below `prefix`. */
  show(prefix) {
    if (prefix !== this.#prefix || !this.#body.firstChild) update(this.#body, remark(t("Loading…")));
    this.#prefix = prefix;
    const parts = prefix.match(/[^/]*\/|[^/]+/g) ?? [];
    const link = (path, text) => h("a", { href: `#/overview/${toPath(path)}`, "aria-current": path === prefix && "location" }, text);
    update(this.#trail, link("", t("All keys")), parts.map((part, at) => link(parts.slice(0, at + 1).join(""), h("code", {}, show(part)))));
    this.poller.run();
  }

  async #refresh(isCurrent) {
    try {
      const usage = await call("console/api/usage", { prefix: toBase64(this.#prefix), limit: PREFIXES_SHOWN }, { isBackground: true });
      if (isCurrent()) this.#draw(usage);
      return Number(usage.scanned_percent ?? 0) < 100 && !usage.is_live_only ? RETRY_MS : USAGE_EVERY_MS;
    } catch (error) {
      if (isCurrent()) update(this.#body, remark(error.message));
      return RETRY_MS;
    }
  }

  #draw(usage) {
    const [total, other, prefixes] = [stored(usage.total), stored(usage.other), (usage.prefixes ?? []).map(stored)];
    // In an estimate, `other` can be only the rounding error.
    const hasOthers = other.bytes > 0 && (prefixes.length >= PREFIXES_SHOWN || usage.has_many_prefixes);
    const widest = Math.max(other.bytes, ...prefixes.map(({ bytes }) => bytes));
    const mark = Number(usage.scanned_percent ?? 0) < 100 ? (usage.is_live_only ? "≥" : "~") : "";
    const row = (one, label) => h("li", { "data-key": toPath(one.name) }, label,
      h("span", { class: "quiet" }, mark + details(one, Number(usage.window_ms ?? 0))), h("b", {}, mark + size(one.bytes)),
      meter(["live", one.live_bytes / widest], ["past", one.history_bytes / widest]));
    const label = ({ name, is_direct: isDirect }) => (isDirect ? h("span", {}, t("Keys at this level"))
      : h("a", { href: `#/overview/${toPath(name)}` }, h("code", {}, show(name.slice(this.#prefix.length)))));
    const values = { keys: mark + count(total.keys, "{n} key", "{n} keys"), live: mark + size(total.live_bytes), history: mark + size(total.history_bytes) };
    update(this.#body,
      remark(usage.is_live_only ? `${values.keys} · ${values.live}` : t("{keys} · {live} in current values · {history} in history", values)),
      total.bytes > 0 && h("ol", { class: "bars" }, prefixes.map((one) => row(one, label(one))), hasOthers && row(other, h("span", {}, t("Other prefixes")))),
      total.bytes > 0 && h("div", { class: "pair" },
        keyList(t("Largest keys"), usage.largest_keys, "live_bytes"), keyList(t("Largest histories"), usage.history_keys, "history_bytes")),
      limitsOf(usage).filter(Boolean).map(remark));
  }
}

function details({ keys, history_bytes: history, writes }, windowMs) {
  const rate = windowMs && Math.round((10000 * writes) / windowMs) / 10;
  return [
    count(keys, "{n} key", "{n} keys"),
    history > 0 && t("{size} history", { size: size(history) }),
    rate > 0 && t("{n} writes/s", { n: short(rate) }),
  ].filter(Boolean).join(" · ");
}

function keyList(title, rows = [], field) {
  const name = (row) => (row.is_cut ? h("code", {}, `${show(headOf(row.name, row.name.length - 1))}…`) : h("a", { href: `#/keys/${toPath(row.name)}`, title: show(row.name) }, h("code", {}, show(row.name))));
  return rows.length > 0 && h("div", {}, h("h3", {}, title),
    h("ol", {}, rows.slice(0, KEYS_SHOWN).map(stored).map((row) => h("li", {}, name(row), h("span", { class: "quiet" }, size(row[field]))))));
}

/** Return the reasons why the figures are not exact. */
function limitsOf(usage) {
  const percent = Number(usage.scanned_percent ?? 0);
  return [
    usage.is_restricted && t("Only the keys that you can read are counted."),
    usage.is_live_only && t("This cluster does not report the size of its history."),
    percent < 100 && (usage.is_live_only ? t("Only the first {percent}% of the keys are counted.", { percent }) : t("Estimated from {percent}% of the database.", { percent })),
    (usage.has_many_prefixes || usage.has_many_keys) && t("There are too many prefixes or keys to track them all, so some sizes are lower bounds."),
    usage.is_compacting && t("A compaction is removing history."),
  ];
}

const GROUPS = { clients: t("By host"), connections: t("By connection"), users: t("By user"), prefixes: t("By prefix") };

export class TopCard {
  #top = null;
  #body = h("div", { class: "stack" }, remark(t("Loading…")));
  #group = select(Object.entries(GROUPS), "clients", () => this.#top && this.#draw(), { "aria-label": t("Group requests") });
  element = h("section", { class: "card top" }, h("div", { class: "bar" }, h("h2", {}, t("Top clients")), this.#group), this.#body);
  poller = new Poller((isCurrent) => this.#refresh(isCurrent), () => this.element.isConnected);

  async #refresh(isCurrent) {
    try {
      const top = await call("console/api/top", { limit: CLIENTS_SHOWN }, { isBackground: true });
      if (!isCurrent()) return 0;
      this.#top = top;
      this.#draw();
    } catch (error) {
      this.#top = null;
      this.#group.hidden = true;
      update(this.#body, remark(error.status === 501 ? t("The members of this cluster do not report their clients.") : error.message));
    }
    return TOP_EVERY_MS;
  }

  #draw() {
    const top = this.#top;
    const group = top.is_writes_only ? "prefixes" : this.#group.value;
    const rate = (number) => (1000 * number) / Number(top.window_ms ?? Infinity);
    const rows = (top[group] ?? []).map((row) => {
      const { requests, writes, received_bytes: received, sent_bytes: sent } = numbers(row, ["requests", "writes", "received_bytes", "sent_bytes"]);
      const prefix = show(fromBase64(row.prefix));
      const [name, ...others] = { users: [row.user, row.client, prefix], prefixes: [prefix, row.client, row.user] }[group] ?? [row.client, row.user, prefix];
      const cells = [[t("Requests/s"), short(rate(requests))], [t("Writes/s"), short(rate(writes))], [t("Traffic"), `${size(rate(received + sent))}/s`]];
      return h("tr", {}, h("td", {}, h("code", {}, name || "–"), h("code", { class: "under" }, [...others, row.method].filter(Boolean).join(" · "))),
        cells.map(([title, text]) => h("td", { class: "number", "data-name": title }, text)));
    });
    const missing = (top.members ?? []).filter((member) => member.missing).map((member) => member.name);
    this.#group.hidden = Boolean(top.is_writes_only);
    update(this.#body,
      rows.length ? table(["", t("Requests/s"), t("Writes/s"), t("Traffic")], h("tbody", {}, rows), "figures") : remark(t("No requests in the last few seconds.")),
      top.is_restricted && remark(t("Only your own requests are shown.")),
      missing.length > 0 && remark(t("Requests to these members are not included: {members}", { members: missing.join(", ") })));
  }
}
