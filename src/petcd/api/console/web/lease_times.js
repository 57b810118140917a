// The remaining times of leases, for every page.
//
// A renewal causes no watch event, so each lease on the screen is read again before half of its time has
// passed. Its text counts down in between, and gives no time while the live view is disconnected.

import { call } from "./api.js";
import { h } from "./dom.js";
import { mapInTurns } from "./listing.js";
import { live } from "./live.js";
import { t } from "./words.js";

const TICK_MS = 500;
const READ_EVERY_MS = 2000;
const MS_PER_LEASE = 100; // A page with many leases reads each of them less often.

/**
 * @typedef {object} Time
 * @property {number} left Seconds, or -1 if the lease no longer exists.
 * @property {number} granted Seconds.
 * @property {number} readAt By `performance.now`.
 */

/** @type {Map<string, Time | null>} The last reading of each lease on the page. Null means that it failed. */
const times = new Map();
/** @type {WeakMap<Element, (left: number, granted: number) => string>} */
const formats = new WeakMap();
let isReading = false;

/**
 * Format a lease ID in hexadecimal, as etcdctl does.
 * @param {string} id
 */
export const idOf = (id) => BigInt(id).toString(16);

/** @param {string} id */
export const leaseLink = (id) => h("a", { href: `#/leases/${idOf(id)}` }, t("lease {id}", { id: idOf(id) }));

/**
 * Send a TimeToLive request, and record the time in its response.
 * @param {string} id
 * @returns {Promise<{TTL?: string, keys?: string[]}>}
 */
export async function readLease(id, withKeys = false) {
  const readAt = performance.now();
  const response = await call("v3/lease/timetolive", { ID: id, keys: withKeys }, { isBackground: true });
  times.set(id, { left: Number(response.TTL ?? 0), granted: Number(response.grantedTTL ?? 0), readAt });
  return response;
}

/**
 * Return an element that shows the remaining time of a lease for as long as it is on the page.
 * @param {string} id
 * @param {(left: number, granted: number) => string} format
 * @returns {HTMLElement}
 */
export function leaseTime(id, format) {
  const element = h("span", { "data-lease": id });
  formats.set(element, format);
  draw(element);
  if (!times.has(id)) queueMicrotask(tick);
  return element;
}

/** @param {HTMLElement} element */
function draw(element) {
  const [time, format] = [times.get(element.dataset.lease ?? ""), formats.get(element)];
  let text = "";
  if (time && time.left < 0) text = t("The lease has expired or was revoked.");
  else if (time === null || (time && live.state === "off")) text = t("remaining time unknown");
  else if (time && format) text = format(Math.max(0, Math.ceil(time.left - (performance.now() - time.readAt) / 1000)), time.granted);
  if (element.textContent !== text) element.textContent = text;
}

const onPage = () => /** @type {HTMLElement[]} */ ([...document.querySelectorAll("[data-lease]")]);
const onScreen = () => onPage().filter((element) => {
  const { top, bottom } = element.getBoundingClientRect();
  return bottom >= 0 && top <= innerHeight;
});

/** @param {HTMLElement[]} elements */
const idsOf = (elements) => new Set(elements.map(({ dataset }) => dataset.lease ?? ""));

async function tick() {
  if (document.hidden) return;
  const elements = onScreen();
  elements.forEach(draw);
  if (isReading || live.state === "off") return;
  const [ids, kept] = [idsOf(elements), idsOf(onPage())];
  const longestMs = READ_EVERY_MS + MS_PER_LEASE * ids.size;
  for (const [id, time] of times) if (!kept.has(id) && performance.now() - (time?.readAt ?? 0) > longestMs) times.delete(id);
  const due = [...ids].filter((id) => {
    const time = times.get(id);
    return !time || performance.now() - time.readAt >= Math.min(longestMs, time.left < 0 ? Infinity : time.left * 500);
  });
  isReading = true;
  await mapInTurns(due, (/** @type {string} */ id) => readLease(id).catch(() => times.set(id, null)));
  isReading = false;
  if (due.length) elements.forEach(draw);
}

setInterval(tick, TICK_MS);
live.addView(() => times.clear());
