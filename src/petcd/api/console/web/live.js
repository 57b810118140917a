// Live updates: a single watch stream that all pages share.
//
// After a disconnect, each range resumes after its last seen revision, so no event is missed. The
// stream stops while the tab is hidden, and pauses if events arrive faster than the page can show
// them. If events were skipped, listeners receive null. That happens only after the new watches are
// established, so that data reloaded by a listener has no gap.

import { lines, pair } from "./api.js";
import { toBase64 } from "./bytes.js";
import { cancelError, isKind } from "./errors.js";
import { largest, smallest } from "./integers.js";

const CHANGES_MAX = 3000; // per second, not counting the largest response
const PAUSE_MS = 4000;
const HIDDEN_MS = 30000;

export class Live {
  #listeners = new Set();
  #observers = new Set();
  #stop = null;
  #isStopped = true;
  #skipping = null; // why the next watches start at the current revision: "start", "flood" or "compacted"
  #hidden = null;
  #seen = { second: 0, total: 0, biggest: 0 };

  ranges = [];
  /** For each range, the revision up to which its events were delivered or skipped. */
  revisions = [];
  /** The revision after which the first watches started, or 0 if they have not started yet. */
  since = 0n;
  /** "on", "off" (disconnected), "busy" (more events than the page can show) or "none" (no ranges to watch). */
  state = "off";
  onstate = () => {};
  /** Called when the user has lost the permission to read one of the ranges. It may call `follow` with the remaining ranges. */
  ondenied = () => {};

  /** With `wantsHistory`, a watch whose revision was compacted resumes at the oldest remaining revision, not at the newest. */
  constructor({ wantsHistory = false } = {}) {
    this.wantsHistory = wantsHistory;
    document.addEventListener("visibilitychange", () => {
      clearTimeout(this.#hidden);
      if (document.hidden) this.#hidden = setTimeout(() => this.#stop?.abort(), HIDDEN_MS);
      else if (this.#stop?.signal.aborted) this.#run();
    });
    // The back/forward cache keeps a page's connections open, and browsers allow only six per host.
    addEventListener("pagehide", () => this.#stop?.abort());
    addEventListener("pageshow", (event) => event.persisted && this.#run());
  }

  /** Watch these ranges, starting after `revision`, which may also be a list with one revision per range. 0 means now. */
  follow(ranges, revision) {
    const isSame = !Array.isArray(revision) && this.since > 0 && JSON.stringify(ranges) === JSON.stringify(this.ranges);
    this.ranges = ranges;
    if (isSame) return this.resume(); // continue where the old watches stopped, so that there is no gap
    this.revisions = Array.isArray(revision) ? revision : ranges.map(() => revision);
    this.#skipping = this.revisions.includes(0n) ? "start" : null;
    if (!this.#skipping && ranges.length) this.since ||= smallest(this.revisions);
    return this.resume();
  }

  /** Close the stream. `resume` continues after the last seen revisions. */
  stop() {
    this.#isStopped = true;
    this.#stop?.abort();
  }

  resume() {
    this.#isStopped = false;
    this.#run();
  }

  /** Call `listener` with each list of {kind, kv, isNew, range}. Returns a function that unsubscribes. */
  listen(listener) {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** Call `observer` with {after, until, reason} for each span of skipped revisions, and with null when the state changes.
   * The reason is "flood", "compacted" or "denied". A "denied" span has no `until`. */
  observe(observer) {
    this.#observers.add(observer);
  }

  async #run() {
    this.#stop?.abort();
    if (this.#isStopped) return;
    if (!this.ranges.length) return this.#setState("none");
    const stop = (this.#stop = new AbortController());
    while (!stop.signal.aborted) {
      const outcome = await this.#watch(stop.signal).catch((error) => (isKind(error, "denied") ? "denied" : null));
      if (stop.signal.aborted) return;
      if (outcome === "compacted") continue;
      this.#setState(outcome === "flood" ? "busy" : "off");
      await new Promise((go) => setTimeout(go, outcome === "flood" ? PAUSE_MS : 1000));
      if (outcome === "denied" && !stop.signal.aborted) await this.#reloadPermissions();
    }
  }

  async #reloadPermissions() {
    const [before, after] = [JSON.stringify(this.ranges), smallest(this.revisions)];
    await this.ondenied();
    if (JSON.stringify(this.ranges) !== before) this.#observers.forEach((observer) => observer({ after, reason: "denied" }));
  }

  /** Deliver events until the stream ends. Returns "flood" or "compacted" if that is why it ended. */
  async #watch(signal) {
    const { ranges } = this;
    const requests = ranges.map(({ start, end }, at) => ({
      create_request: {
        key: toBase64(start),
        range_end: toBase64(end),
        start_revision: this.#skipping ? 0n : this.revisions[at] + 1n,
        watch_id: at + 1,
      },
    }));
    const begun = []; // the revision at which each watch was created
    let missing = requests.length; // watches that are not created yet
    for await (const response of lines("v3/watch", requests, signal)) {
      if (signal.aborted) return null;
      const at = Number(response.watch_id) - 1;
      if (response.canceled) return this.#canceled(response);
      if (response.created) {
        missing -= 1;
        begun[at] = BigInt(response.header.revision);
        if (this.#skipping && !missing) this.#skipTo(begun);
        this.#setState("on");
      }
      const changes = (response.events ?? []).map(({ type = "PUT", kv }) => {
        const now = pair(kv);
        return { kind: type, kv: now, isNew: type === "PUT" && now.version === 1n, range: ranges[at] };
      });
      if (!changes.length) continue;
      if (this.#skipping) {
        begun[at] = changes.at(-1).kv.revision; // listeners are about to reload everything
        continue;
      }
      this.revisions[at] = changes.at(-1).kv.revision;
      this.#listeners.forEach((listener) => listener(changes));
      if (this.#isFlood(changes.length)) {
        this.#skipping = "flood";
        return "flood";
      }
    }
    return null;
  }

  #canceled({ cancel_reason: reason = "", compact_revision: revision = 0 }) {
    if (!BigInt(revision)) throw cancelError(reason);
    this.#skipping = "compacted";
    if (this.wantsHistory) this.#skipTo(this.revisions.map((seen) => largest([seen, BigInt(revision)])));
    return "compacted";
  }

  /** Continue after these revisions, and report the gap. */
  #skipTo(revisions) {
    const gap = { after: smallest(this.revisions), until: largest(revisions), reason: this.#skipping };
    this.revisions = revisions;
    this.#skipping = null;
    this.since ||= smallest(revisions);
    if (gap.reason !== "start" && gap.until > gap.after) this.#observers.forEach((observer) => observer(gap));
    this.#listeners.forEach((listener) => listener(null));
  }

  /** Count a response's events. One large response, such as the deletion of a big prefix, is not a flood. */
  #isFlood(count) {
    const second = Math.floor(Date.now() / 1000);
    const { total, biggest } = this.#seen.second === second ? this.#seen : { total: 0, biggest: 0 };
    this.#seen = { second, total: total + count, biggest: Math.max(biggest, count) };
    return this.#seen.total - this.#seen.biggest > CHANGES_MAX;
  }

  #setState(state) {
    if (state === this.state) return;
    this.state = state;
    this.onstate(state);
    this.#observers.forEach((observer) => observer(null));
  }
}

export const live = new Live();
