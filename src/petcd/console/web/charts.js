// Sparklines of the last few minutes, from the member's /metrics. Hidden if metrics are unavailable.

import { h } from "./dom.js";
import { t } from "./words.js";

const POINTS = 60;
const [WIDTH, HEIGHT] = [180, 36];

/** [title, unit, function of two samples]. Counters are shown as rates, and durations as means. */
const CHARTS = [
  [t("Writes"), "/s", (now, rate) => rate("etcd_mvcc_put_total") + rate("etcd_mvcc_delete_total")],
  [t("Reads"), "/s", (now, rate) => rate("etcd_mvcc_range_total")],
  [t("WAL fsync"), " ms", (now, rate, mean) => mean("etcd_disk_wal_fsync_duration_seconds")],
  [t("Peer round trip"), " ms", (now, rate, mean) => mean("etcd_network_peer_round_trip_time_seconds")],
];

export class Charts {
  element = h("div", { class: "charts" });
  #before = null;
  #lists = CHARTS.map(() => []);

  async refresh() {
    if (sessionStorage.getItem("key")) return; // `petcd console` does not serve member metrics
    const response = await fetch(new URL("../metrics", import.meta.url)).catch(() => null);
    if (!response?.ok) return;
    const now = { at: performance.now() / 1000, sums: sumsOf(await response.text()) };
    const { at, sums } = this.#before ?? now;
    this.#before = now;
    if (now.at === at) return;
    const grown = (name) => Math.max(0, (now.sums.get(name) ?? 0) - (sums.get(name) ?? 0));
    const rate = (name) => grown(name) / (now.at - at);
    const mean = (name) => (grown(`${name}_count`) ? (1000 * grown(`${name}_sum`)) / grown(`${name}_count`) : 0);
    CHARTS.forEach(([, , value], each) => {
      this.#lists[each] = [...this.#lists[each], value(now, rate, mean)].slice(-POINTS);
    });
    this.element.replaceChildren(...CHARTS.map(([title, unit], each) => chart(title, unit, this.#lists[each])));
  }
}

/** Parse Prometheus text, and sum each metric over its labels. */
function sumsOf(text) {
  const sums = new Map();
  for (const [, name, value] of text.matchAll(/^(\w+)(?:\{.*\})? (\S+)$/gm)) sums.set(name, (sums.get(name) ?? 0) + Number(value));
  return sums;
}

function chart(title, unit, values) {
  const highest = Math.max(...values, 1e-9);
  const points = values.map((value, at) => `${WIDTH - ((values.length - 1 - at) * WIDTH) / (POINTS - 1)},${HEIGHT - 2 - (value / highest) * (HEIGHT - 4)}`);
  const svg = document.createElementNS("http://www.w3.org/2000/svg", "svg");
  const line = document.createElementNS(svg.namespaceURI, "polyline");
  svg.setAttribute("viewBox", `0 0 ${WIDTH} ${HEIGHT}`);
  svg.setAttribute("preserveAspectRatio", "none");
  svg.setAttribute("aria-hidden", "true");
  line.setAttribute("vector-effect", "non-scaling-stroke");
  line.setAttribute("points", points.join(" "));
  svg.append(line);
  const last = values.at(-1);
  return h("figure", {}, h("figcaption", {}, title, " ", h("b", {}, `${last < 10 ? last.toFixed(1) : Math.round(last)}${unit}`)), svg);
}
