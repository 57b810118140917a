// Live updates: a single watch stream that all pages share.
//
// After a disconnect, each range resumes after its last seen revision, so no event is missed. The
// stream stops while the tab is hidden, and pauses if events arrive faster than the page can show
// them. If events were skipped, listeners receive null. That happens only after the new watches are
// established, so that data reloaded by a listener has no gap.

import { lines, pair } from "./api.js";
import { toBase64 } from "./bytes.js";

const CHANGES_MAX = 3000; // per second
const PAUSE_MS = 4000;
const HIDDEN_MS = 30000;

export class Live {
  #ranges = [];
  #listeners = new Set();
  #stop = null;
  #revisions = []; // the last revision seen for each range, or 0 after a gap
  #hidden = null;
  #seen = [0, 0];

  /** "on", "off" (disconnected) or "busy" (more events than the page can show). */
  state = "off";
  onstate = () => {};

  constructor() {
    document.addEventListener("visibilitychange", () => {
      clearTimeout(this.#hidden);
      if (document.hidden) this.#hidden = setTimeout(() => this.#stop?.abort(), HIDDEN_MS);
      else if (this.#stop?.signal.aborted) this.#run();
    });
    // The back/forward cache keeps a page's connections open, and browsers allow only six per host.
    addEventListener("pagehide", () => this.#stop?.abort());
    addEventListener("pageshow", (event) => event.persisted && this.#run());
  }

  /** Watch these ranges, starting after `revision`. */
  follow(ranges, revision) {
    this.#ranges = ranges;
    this.#revisions = ranges.map(() => revision);
    this.#run();
  }

  /** Call `listener` with each list of {kind, kv, isNew, range}. Returns a function that unsubscribes. */
  listen(listener) {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  async #run() {
    this.#stop?.abort();
    const stop = (this.#stop = new AbortController());
    while (!stop.signal.aborted) {
      try {
        await this.#watch(stop.signal);
      } catch (error) {
        if (stop.signal.aborted) return;
        if (/compacted/.test(error.message)) this.#revisions.fill(0);
      }
      if (this.state !== "busy") this.#setState("off");
      await new Promise((go) => setTimeout(go, this.state === "busy" ? PAUSE_MS : 1000));
    }
  }

  async #watch(signal) {
    const ranges = this.#ranges;
    const requests = ranges.map(({ start, end }, at) => ({
      create_request: {
        key: toBase64(start),
        range_end: toBase64(end),
        start_revision: this.#revisions[at] ? this.#revisions[at] + 1 : 0,
        watch_id: at + 1,
      },
    }));
    const hasGap = this.#revisions.includes(0);
    const begun = []; // the revision at which each watch was created
    let missing = requests.length; // watches that are not created yet
    for await (const response of lines("v3/watch", requests, signal)) {
      if (signal.aborted) return;
      const at = Number(response.watch_id) - 1;
      if (response.canceled) throw new Error(response.cancel_reason || "compacted");
      if (response.created) {
        this.#setState("on");
        missing -= 1;
        begun[at] = Number(response.header.revision);
        if (hasGap && !missing) {
          this.#revisions = begun;
          this.#listeners.forEach((listener) => listener(null));
        }
      }
      if (hasGap && missing) continue; // listeners are about to reload everything
      const changes = (response.events ?? []).map(({ type = "PUT", kv }) => {
        const now = pair(kv);
        return { kind: type, kv: now, isNew: type === "PUT" && now.version === 1, range: ranges[at] };
      });
      if (!changes.length) continue;
      this.#revisions[at] = changes.at(-1).kv.revision;
      if (this.#isFlood(changes.length)) {
        this.#revisions.fill(0);
        this.#setState("busy");
        return;
      }
      this.#listeners.forEach((listener) => listener(changes));
    }
  }

  #isFlood(count) {
    const second = Math.floor(Date.now() / 1000);
    if (this.#seen[0] !== second) this.#seen = [second, 0];
    this.#seen[1] += count;
    return this.#seen[1] > CHANGES_MAX;
  }

  #setState(state) {
    if (state === this.state) return;
    this.state = state;
    this.onstate(state);
  }
}

export const live = new Live();
