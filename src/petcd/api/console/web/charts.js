// Charts of the member's last hour. The member takes the samples, so the charts are complete as soon as
// the page opens. The thresholds are those at which `petcd doctor` warns.

import { call } from "./api.js";
import { size } from "./bytes.js";
import { h, select } from "./dom.js";
import { health } from "./health.js";
import { Poller, update } from "./refresh.js";
import { t } from "./words.js";

const EVERY_MS = 5000;
const MINUTE_MS = 60000;
const SPANS = [1, 5, 15, 60]; // minutes
const [WIDTH, HEIGHT] = [300, 100];
export const QUOTA_WARNING = 0.8;

/** Format a number with at most three significant digits. */
export const short = (value) => value.toLocaleString(undefined, value < 1000 ? { maximumSignificantDigits: 3 } : { maximumFractionDigits: 0 });
const perSecond = (name) => ({ value: (sample) => (1000 * sample[name]) / sample.span_ms, format: (value) => `${short(value)}/s` });
// Latencies are far below their thresholds most of the time, and a logarithmic scale shows both.
const latency = (name) => ({ value: (sample) => sample[name] / 1000 || null, format: (value) => `${short(value)} ms`, isLogarithmic: true });

const CHARTS = [
  { title: t("Writes"), ...perSecond("writes") },
  { title: t("Reads"), ...perSecond("reads") },
  { title: t("Watchers"), value: (sample) => sample.watchers, format: short },
  { title: t("WAL fsync"), ...latency("wal_sync_us"), limit: (settings) => settings.heartbeat_ms },
  { title: t("Peer round trip"), ...latency("round_trip_us"), limit: (settings) => settings.election_ms / 10 },
  { title: t("Database size"), value: (sample) => sample.db_bytes, format: size, limit: (settings) => settings.quota_bytes * QUOTA_WARNING },
];

/** Convert the fields of a message to numbers. The JSON gateway omits fields that are zero. */
export const numbers = (message, names) => Object.fromEntries(names.map((name) => [name, Number(message?.[name] ?? 0)]));

export function svg(tag, attributes, ...children) {
  const element = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
  element.append(...children.flat().filter(Boolean));
  return element;
}

export class Charts {
  #samples = [];
  #settings = null;
  #memberId = null;
  #isSpanChosen = false;
  #charts = CHARTS.map((kind) => new Chart(kind));
  #remark = h("span", { class: "quiet" });
  #grid = h("div", { class: "charts", hidden: true }, this.#charts.map((chart) => chart.element));
  #span = select(SPANS.map((n) => [String(n), t("Last {n} min", { n })]), "1", () => { this.#isSpanChosen = true; this.#draw(); }, { "aria-label": t("Time range"), hidden: true });
  element = h("section", { class: "card whole" }, h("div", { class: "bar" }, h("h2", {}, t("Activity")), this.#remark, this.#span), this.#grid);
  poller = new Poller((isCurrent) => this.#refresh(isCurrent), () => this.element.isConnected);

  async #refresh(isCurrent) {
    const after = this.#samples.at(-1)?.time_ms ?? 0;
    try {
      const response = await call("console/api/samples", { after_ms: after }, { isBackground: true });
      if (!isCurrent()) return 0;
      const settings = numbers(response, ["now_ms", "heartbeat_ms", "election_ms", "quota_bytes"]);
      if (after && (response.header.member_id !== this.#memberId || settings.now_ms < after)) {
        this.#samples = []; // the times come from another clock
        return 0;
      }
      const added = (response.samples ?? []).map((sample) => numbers(sample, ["time_ms", "span_ms", "writes", "reads", "wal_sync_us", "round_trip_us", "db_bytes", "watchers"]));
      this.#samples = [...this.#samples, ...added].filter((sample) => sample.time_ms >= settings.now_ms - SPANS.at(-1) * MINUTE_MS);
      [this.#settings, this.#memberId] = [settings, response.header.member_id];
      this.#draw();
    } catch (error) {
      this.#remark.textContent = error.status === 501 ? t("Charts need petcd 0.6.0 or later on the member, with its console enabled.") : error.message;
    }
    return EVERY_MS;
  }

  #draw() {
    const settings = this.#settings;
    const ageMs = settings.now_ms - (this.#samples[0]?.time_ms ?? settings.now_ms);
    if (!this.#isSpanChosen) this.#span.value = SPANS.find((minutes) => 2 * minutes * MINUTE_MS >= ageMs) ?? SPANS.at(-1);
    const minutes = Number(this.#span.value);
    const shown = this.#samples.filter((sample) => sample.time_ms >= settings.now_ms - minutes * MINUTE_MS);
    const member = health.of(this.#memberId)?.name;
    this.#remark.textContent = member ? t("on {member}", { member }) : "";
    this.#grid.hidden = this.#span.hidden = false;
    this.#charts.forEach((chart) => chart.draw(shown, settings, minutes));
  }
}

/** Return the labeled values of a y axis, lowest first, and a function from a value to its height between 0 and 1. */
function scaleOf(values, isLogarithmic) {
  const highest = Math.max(...values, 1);
  if (isLogarithmic) {
    const top = Math.floor(Math.log10(highest)) + 1;
    const decades = Math.min(...values) < 10 ** (top - 4) ? 6 : 4;
    const ticks = [decades, decades / 2, 0].map((below) => 10 ** (top - below));
    return { ticks, heightOf: (value) => Math.max(0, 1 - (top - Math.log10(value)) / decades) };
  }
  const unit = 10 ** Math.floor(Math.log10(highest));
  const top = unit * [2, 4, 6, 8, 10].find((factor) => factor * unit >= highest);
  return { ticks: [0, top / 2, top], heightOf: (value) => value / top };
}

/** One chart. The pointer and the arrow keys select the sample whose value the caption shows. */
class Chart {
  #points = [];
  #selected = null; // the time of the selected sample
  #value = h("b", {});
  #yAxis = h("div", { class: "y" });
  #xAxis = h("div", { class: "x" });
  #cursor = svg("line", { class: "cursor", y2: HEIGHT });
  #drawing = svg("g", {});
  #plot = svg("svg", { viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: "none", "aria-hidden": "true" }, this.#drawing, this.#cursor);

  constructor(kind) {
    this.kind = kind;
    const leave = () => this.#select(null);
    this.element = h("figure", { tabindex: 0, onkeydown: (event) => this.#step(event), onpointermove: (event) => this.#point(event), onpointerleave: leave, onblur: leave },
      h("figcaption", {}, kind.title, " ", this.#value), this.#yAxis, this.#plot, this.#xAxis);
  }

  draw(samples, settings, minutes) {
    const { value, format, isLogarithmic } = this.kind;
    const limit = Math.max(0, this.kind.limit?.(settings) ?? 0);
    const measured = samples.filter((sample) => value(sample) !== null);
    const { ticks, heightOf } = scaleOf([...measured.map(value), ...(limit ? [limit] : [])], isLogarithmic);
    const y = (one) => (HEIGHT * (1 - heightOf(one))).toFixed(1);
    const level = (one, kind) => svg("line", { class: kind, x2: WIDTH, y1: y(one), y2: y(one) });
    const points = measured.map((sample) => {
      const ageMs = settings.now_ms - sample.time_ms;
      return { id: sample.time_ms, at: Date.now() - ageMs, value: value(sample), x: WIDTH * (1 - ageMs / (minutes * MINUTE_MS)) };
    });
    const line = points.map((point) => `${point.x.toFixed(1)},${y(point.value)}`).join(" ");
    Object.assign(this, { limit, isCurrent: measured.at(-1) === samples.at(-1) });
    this.#points = points;
    update(this.#drawing, ticks.map((tick) => level(tick, "grid")), limit > 0 && level(limit, "limit"), points.length > 0 && [
      svg("path", { class: "area", d: `M${points[0].x},${HEIGHT} ${line} V${HEIGHT}Z` }),
      svg("path", { class: "data", d: `M${line} h0` }),
    ]);
    update(this.#yAxis, ticks.toReversed().map((tick) => h("span", {}, format(tick))));
    update(this.#xAxis, h("span", {}, t("{n} min ago", { n: minutes })), limit > 0 && h("span", { class: "limit" }, t("warning at {value}", { value: format(limit) })), h("span", {}, t("now")));
    this.#select(this.#points.find((point) => point.id === this.#selected));
  }

  #select(point) {
    const shown = point ?? (this.isCurrent ? this.#points.at(-1) : null);
    const time = point ? `${new Date(point.at).toLocaleTimeString()} · ` : "";
    this.#selected = point?.id;
    this.#value.textContent = shown ? time + this.kind.format(shown.value) : "–";
    this.#value.className = this.limit && shown?.value > this.limit ? "over" : "";
    this.#cursor.setAttribute("visibility", point ? "visible" : "hidden");
    this.#cursor.setAttribute("transform", `translate(${point?.x ?? 0})`);
  }

  #point({ clientX }) {
    const { left, width } = this.#plot.getBoundingClientRect();
    const distance = (point) => Math.abs(point.x - (WIDTH * (clientX - left)) / width);
    this.#select(this.#points.reduce((best, point) => (distance(point) < distance(best) ? point : best), this.#points[0]));
  }

  #step(event) {
    const step = { ArrowLeft: -1, ArrowRight: 1 }[event.key];
    if (!step) return;
    event.preventDefault();
    const at = this.#points.findIndex((point) => point.id === this.#selected);
    this.#select(at < 0 ? this.#points.at(-1) : (this.#points[at + step] ?? this.#points[at]));
  }
}
