// The live view: one watch stream that keeps the tree, the editor, the leases and the changes current.
//
// Every connection takes the same steps, whatever ended the previous one:
//
//     1. A linearizable read gets the current revision. It fails without a quorum or a valid login.
//     2. If the history no longer contains what the page has seen, the cluster was restored.
//     3. The views reload their data, so they are right even after a restore that step 2 cannot detect.
//     4. The watches resume after the last seen revisions, and deliver the backlog.
//
// The stream stops while the tab is hidden. It pauses if events arrive faster than the page can show
// them, and then resumes with the newest events.

import { call, lines, pair, read } from "./api.js";
import { toBase64 } from "./bytes.js";
import { cancelError, isKind, nullIf } from "./errors.js";
import { largest, smallest } from "./integers.js";

const CHANGES_MAX = 3000; // per second, not counting the largest response
const BACKLOG_MAX = 50000;
const REPLAYED = 2000; // about this many of the newest events are delivered after a pause
const PAUSE_MS = 4000;
const RETRY_MS = 1000;
const HIDDEN_MS = 30000;
const BACKLOG_END_MS = 400; // A watch does not signal that it has caught up. Members send a part every 100 ms.
const SILENCE_MS = 10000; // then a read checks that the cluster has nothing to report
const READ_MS = 5000;

/** Counts events. One large response, such as the deletion of a big prefix, is not a flood. */
class Volume {
  #total = 0;
  #biggest = 0;
  #first = null;

  /** Add a response. If there are now more than `most` events, return how many revisions hold REPLAYED of them. */
  add(changes, most) {
    this.#first ??= changes[0].kv.revision;
    this.#total += changes.length;
    this.#biggest = Math.max(this.#biggest, changes.length);
    if (this.#total - this.#biggest <= most) return null;
    return largest([1n, ((changes.at(-1).kv.revision - this.#first) * BigInt(REPLAYED)) / BigInt(this.#total)]);
  }
}

export class Live {
  #listeners = new Set();
  #views = new Set();
  #observers = new Set();
  #stop = null;
  #isStopped = true;
  #hidden = null;
  #history = { cluster: "", revision: 0n, put: null }; // the newest facts, which a restore can contradict
  #tail = null; // after a flood, how many of the newest revisions the next connection delivers

  ranges = [];
  /** For each range, the revision up to which its events were delivered or skipped. */
  revisions = [];
  /** The revision after which the first watches of this history started, or 0 if they have not started yet. */
  since = 0n;
  /** "on", "behind" (reloading, or receiving a backlog), "off" (disconnected), "busy" (more events than
   * the page can show) or "none" (no ranges to watch). */
  state = "off";
  onstate = () => {};
  /** Called when the user has lost the permission to read one of the ranges. It may call `follow` with the remaining ranges. */
  ondenied = () => {};

  constructor() {
    document.addEventListener("visibilitychange", () => {
      clearTimeout(this.#hidden);
      if (document.hidden) this.#hidden = setTimeout(() => this.#close(), HIDDEN_MS);
      else if (this.#stop?.signal.aborted) this.#run();
    });
    // The back/forward cache keeps a page's connections open, and browsers allow only six per host.
    addEventListener("pagehide", () => this.#close());
    addEventListener("pageshow", (event) => event.persisted && this.#run());
  }

  /** Watch these ranges, starting after `revision`, which may also be a list with one revision per range.
   * The views must show that revision or a later one. 0 means now. */
  follow(ranges, revision) {
    const isSame = !Array.isArray(revision) && this.since > 0 && JSON.stringify(ranges) === JSON.stringify(this.ranges);
    const isFirst = !this.since;
    this.ranges = ranges;
    this.#isStopped = false;
    if (isSame) return void this.#run(); // continue where the old watches stopped, so that there is no gap
    this.revisions = Array.isArray(revision) ? revision : ranges.map(() => revision);
    this.#history = { cluster: "", revision: largest(this.revisions), put: null };
    this.#tail = null;
    this.since ||= smallest(this.revisions);
    this.#run(isFirst && this.since > 0);
  }

  /** Close the stream. `resume` continues after the last seen revisions. */
  stop() {
    this.#isStopped = true;
    this.#close();
  }

  resume() {
    this.#isStopped = false;
    this.#run();
  }

  /** Replace an open stream that may be dead, or whose login has ended. */
  distrust() {
    if (this.state !== "on") return;
    this.#close();
    this.#run();
  }

  /** Call `listener` with each list of {kind, kv, isNew, isPast, range}. An event that `isPast` belongs to a backlog. */
  listen(listener) {
    this.#listeners.add(listener);
  }

  /** Call `reload` whenever events may have been missed. The state is not "on" until its promise is fulfilled. */
  addView(reload) {
    this.#views.add(reload);
  }

  /** Call `observer` with {after, until, reason} for each span of skipped revisions, and with null when the state changes.
   * The reason is "flood", "compacted", "restored" or "denied". A "denied" span has no `until`. */
  observe(observer) {
    this.#observers.add(observer);
  }

  #close() {
    this.#stop?.abort();
    if (this.state !== "none") this.#setState("off");
  }

  async #run(areViewsCurrent = false) {
    this.#stop?.abort();
    if (this.#isStopped) return;
    if (!this.ranges.length) return this.#setState("none");
    const { signal } = (this.#stop = new AbortController());
    for (let reloads = !areViewsCurrent; !signal.aborted; reloads = true) {
      const outcome = await this.#connect(reloads, signal).catch((error) => error);
      if (signal.aborted) return;
      if (outcome === "compacted") continue;
      this.#setState(outcome === "flood" ? "busy" : "off");
      await new Promise((go) => setTimeout(go, outcome === "flood" ? PAUSE_MS : RETRY_MS));
      if (isKind(outcome, "denied") && !signal.aborted) await this.#reloadPermissions();
    }
  }

  async #reloadPermissions() {
    const [before, after] = [JSON.stringify(this.ranges), smallest(this.revisions)];
    await this.ondenied();
    if (JSON.stringify(this.ranges) !== before) this.#report({ after, reason: "denied" });
  }

  async #connect(reloads, signal) {
    const { cluster, revision: now } = await this.#readHeader(signal);
    const isRestored = await this.#isRestored(cluster, now, signal);
    signal.throwIfAborted();
    if (this.state !== "busy") this.#setState("behind");
    this.#history = { cluster, revision: now, put: isRestored ? null : this.#history.put };
    if (isRestored) this.#restart(now);
    this.revisions = this.revisions.map((seen) => seen || now);
    this.since ||= now;
    if (this.#tail) this.#skipTo(now - this.#tail, "flood");
    this.#tail = null;
    if (reloads || isRestored) await Promise.all([...this.#views].map((reload) => reload()));
    signal.throwIfAborted();
    return this.#watch(now, signal);
  }

  async #readHeader(signal) {
    const request = { key: toBase64(this.ranges[0].start), count_only: true };
    const { header } = await call("v3/kv/range", request, { signal, timeoutMs: READ_MS, isBackground: true });
    return { cluster: header.cluster_id, revision: BigInt(header.revision) };
  }

  /** A restored cluster can reach the old revision again before the page reconnects. It then lacks the last put. */
  async #isRestored(cluster, now, signal) {
    const { cluster: before, revision, put } = this.#history;
    if ((before && before !== cluster) || now < revision) return true;
    const found = put && (await read(put.key, "", { revision: put.revision, keys_only: true }, { signal, isBackground: true }).catch(nullIf("compacted")));
    return Boolean(found) && found.kvs[0]?.revision !== put.revision;
  }

  #restart(now) {
    const after = largest(this.revisions);
    this.revisions = this.ranges.map(() => now);
    this.since = now;
    this.#report({ after, until: now, reason: "restored" });
  }

  #skipTo(revision, reason) {
    const after = smallest(this.revisions);
    this.revisions = this.revisions.map((seen) => largest([seen, revision]));
    if (revision > after) this.#report({ after, until: revision, reason });
  }

  /** Deliver events until the stream ends. Returns "flood" or "compacted" if that is why it ended. */
  async #watch(now, signal) {
    const { ranges } = this;
    const requests = ranges.map(({ start, end }, at) => ({
      create_request: { key: toBase64(start), range_end: toBase64(end), start_revision: this.revisions[at] + 1n, watch_id: at + 1 },
    }));
    const dead = new AbortController();
    const stop = AbortSignal.any([signal, dead.signal]);
    const backlog = new Volume();
    let recent = { second: 0, volume: null };
    let missing = requests.length; // watches that are not created yet
    let catchingUp, silence = this.#checkSilence(dead, stop);
    try {
      for await (const response of lines("v3/watch", requests, stop)) {
        stop.throwIfAborted();
        if (response.canceled) return this.#canceled(response);
        if (response.created) missing -= 1;
        const changes = this.#deliver(response, now);
        const isPast = response.created ? smallest(this.revisions) < now : changes.at(-1)?.kv.revision < now;
        clearTimeout(catchingUp);
        if (!missing && isPast) catchingUp = setTimeout(() => stop.aborted || this.#setState("on"), BACKLOG_END_MS);
        if (this.state !== "busy" || !isPast) this.#setState(missing || isPast ? "behind" : "on");
        if (!changes.length) continue;
        clearInterval(silence);
        silence = this.#checkSilence(dead, stop);
        const second = Math.floor(Date.now() / 1000);
        if (recent.second !== second) recent = { second, volume: new Volume() };
        this.#tail = changes[0].isPast ? backlog.add(changes, BACKLOG_MAX) : recent.volume.add(changes, CHANGES_MAX);
        if (this.#tail) return "flood";
      }
      return null;
    } finally {
      clearTimeout(catchingUp);
      clearInterval(silence);
      dead.abort();
    }
  }

  #deliver({ events = [], watch_id: id }, now) {
    const at = Number(id) - 1;
    const changes = events.map(({ type = "PUT", kv: encoded }) => {
      const kv = pair(encoded);
      return { kind: type, kv, isNew: type === "PUT" && kv.version === 1n, isPast: kv.revision <= now, range: this.ranges[at] };
    });
    if (!changes.length) return changes;
    const put = changes.findLast(({ kind }) => kind === "PUT")?.kv;
    if (put) this.#history.put = { key: put.key, revision: put.revision };
    this.revisions[at] = changes.at(-1).kv.revision;
    this.#history.revision = largest([this.#history.revision, this.revisions[at]]);
    this.#listeners.forEach((listener) => listener(changes));
    return changes;
  }

  /** A browser cannot tell a dead stream from a silent one. Abort the stream if a read fails, or if a
   * watch on all keys has not reported a revision that the previous read has seen. Returns the timer. */
  #checkSilence(dead, signal) {
    let expected = 0n;
    const isAll = this.ranges.some(({ start, end }) => start === "\0" && end === "\0");
    return setInterval(async () => {
      const header = await this.#readHeader(signal).catch(() => null);
      if (!header || (isAll && expected > this.#history.revision)) dead.abort();
      expected = header?.revision;
    }, SILENCE_MS);
  }

  #canceled({ cancel_reason: reason = "", compact_revision: revision = 0 }) {
    if (!BigInt(revision)) throw cancelError(reason);
    this.#skipTo(BigInt(revision), "compacted");
    return "compacted";
  }

  #report(gap) {
    this.#observers.forEach((observer) => observer(gap));
  }

  #setState(state) {
    if (state === this.state) return;
    this.state = state;
    this.onstate(state);
    this.#report(null);
  }
}

export const live = new Live();
