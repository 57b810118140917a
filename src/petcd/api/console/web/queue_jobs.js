// The jobs and the dead letters of one queue or consumer group, with the actions that cancel or revive a job.

import { Conflict } from "./action.js";
import { call } from "./api.js";
import { bytesOf, fromBase64, headOf, show, toBase64, toPath } from "./bytes.js";
import { ask, startAction } from "./dialogs.js";
import { button, changeButton, h, note } from "./dom.js";
import { Listing } from "./listing.js";
import { may } from "./permissions.js";
import { update } from "./refresh.js";
import { language, t } from "./words.js";

const PER_CLICK = 100;
const JOBS_MAX = 1000; // as in recipes.py
const VALUE_BYTES = 120;
const ERROR_BYTES = 1900; // The server cuts the value and the error a little later, perhaps inside a character.

/** @type {Record<string, string>} */
const STATES = { waiting: t("Waiting"), delayed: t("Delayed"), running: t("Running"), dead: t("Dead-lettered") };

/**
 * A `Job` of petcd.wire.console, as JSON.
 * @typedef {object} Job
 * @property {string} id
 * @property {string} key
 * @property {string} revision
 * @property {string} state
 * @property {string} [priority]
 * @property {string} [attempts]
 * @property {string} [value]
 * @property {string} [last_error]
 * @property {string} [worker]
 * @property {string} [started_ms]
 * @property {boolean} [is_unread]
 */

/**
 * @param {string} queue
 * @param {{dead?: boolean, limit?: number, id?: string}} selection
 * @param {AbortSignal} [signal]
 * @returns {Promise<{jobs?: Job[], more?: boolean}>}
 */
const listJobs = (queue, selection, signal) => call("console/api/jobs", { queue: toBase64(queue), ...selection }, { signal });

/**
 * @param {string | undefined} encoded
 * @param {number} most
 */
function excerpt(encoded, most) {
  const bytes = fromBase64(encoded);
  return show(headOf(bytes, most)) + (bytes.length > most ? "…" : "");
}

export class QueueJobs {
  #queue;
  #refresh;
  #filter;
  #lists;

  /**
   * @param {string} queue The queue's name, as bytes.
   * @param {() => void} refresh Makes the page call `load`.
   */
  constructor(queue, refresh) {
    this.#queue = queue;
    this.#refresh = refresh;
    this.#filter = h("input", { type: "search", placeholder: t("Job ID"), "aria-label": t("Job ID"), autocomplete: "off", spellcheck: "false", oninput: refresh });
    const heads = [t("Job"), t("State"), t("Priority"), t("Attempts"), t("Worker"), t("Value"), t("Last error"), ""];
    this.#lists = [false, true].map((isDead) => {
      const title = isDead ? t("Dead letters") : t("Jobs");
      const listing = new Listing({ title, heads, row: (/** @type {Job} */ job) => this.#row(job), rowsPerPart: JOBS_MAX });
      return { isDead, listing, limit: PER_CLICK, foot: listing.element.appendChild(h("div", { class: "bar" })) };
    });
    this.header = [h("h1", {}, h("a", { href: "#/recipes" }, t("Queues")), " / ", show(queue)), this.#filter];
    this.elements = this.#lists.map(({ listing }) => listing.element);
  }

  /** @param {AbortSignal} signal */
  async load(signal) {
    const id = toBase64(bytesOf(this.#filter.value.trim()));
    await Promise.all(this.#lists.map(async (list) => {
      const { jobs = [], more } = await listJobs(this.#queue, { dead: list.isDead, limit: list.limit, id }, signal);
      const none = id ? t("No job has this ID.") : list.isDead ? t("There are no dead letters.") : t("There are no unfinished jobs.");
      await list.listing.show(jobs.filter(({ state }) => (state === "dead") === list.isDead), none, more);
      const showMore = () => {
        list.limit += PER_CLICK;
        this.#refresh();
      };
      const hasRoom = jobs.length >= list.limit && list.limit < JOBS_MAX; // The server ends a list of large jobs early.
      update(list.foot, Boolean(more) && (hasRoom ? button(t("Show more"), showMore) : h("span", { class: "quiet" }, t("Enter a job ID to find one of the later jobs."))));
    }));
  }

  /** @param {Job} job */
  #row(job) {
    const key = fromBase64(job.key);
    const since = job.started_ms && t("since {time}", { time: new Date(Number(job.started_ms)).toLocaleString(language) });
    const mayChange = may.write(key) && !job.is_unread && job.state !== "running";
    /** @param {boolean} revives */
    const act = (revives) => () => startAction(() => this.#change(job, revives).finally(this.#refresh));
    return h("tr", { "data-key": `${job.id} ${job.revision}` },
      h("td", { class: "job" }, h("a", { href: `#/keys/${toPath(key)}` }, h("code", {}, show(fromBase64(job.id))))),
      h("td", { class: "word" }, job.is_unread ? t("Unread") : STATES[job.state]),
      h("td", { class: "number", "data-name": t("Priority") }, job.priority ?? "0"),
      h("td", { class: "number", "data-name": t("Attempts") }, job.attempts ?? "0"),
      h("td", {}, job.worker && [h("code", {}, show(fromBase64(job.worker))), h("div", { class: "quiet" }, since)]),
      h("td", {}, excerpt(job.value, VALUE_BYTES)),
      h("td", { class: "fault" }, excerpt(job.last_error, ERROR_BYTES)),
      h("td", { class: "end" }, mayChange && [job.state === "dead" && changeButton(t("Revive"), act(true)), changeButton(t("Cancel job"), act(false), "danger")]));
  }

  /**
   * @param {Job} job
   * @param {boolean} revives
   */
  #change({ id, revision, value }, revives) {
    const queue = this.#queue;
    const names = { id: show(fromBase64(id)), queue: show(queue) };
    const send = async () => {
      const { succeeded } = await call("console/api/change-job", { queue: toBase64(queue), id, revision, revive: revives });
      if (!succeeded) throw new Conflict(t("Nothing was changed, because a worker or another client has changed this job."));
      return revives ? t("Job {id} was revived.", names) : t("Job {id} was canceled.", names);
    };
    // A worker has the same effect on the keys, so these texts do not claim that the request was applied.
    const check = async () => {
      const { jobs: [now] = [] } = await listJobs(queue, { id });
      if (!now) return t("Job {id} is no longer in the queue.", names);
      return revives && now.revision !== revision && t("Job {id} has left the dead letters.", names);
    };
    const report = (/** @type {string} */ text) => note(text, null, "good");
    const text = revives ? t("Job {id} returns to the queue {queue}. Its attempts and its error are reset.", names) : t("Job {id} is deleted from the queue {queue}. This cannot be undone.", names);
    return ask({
      title: revives ? t("Revive this job?") : t("Cancel this job?"),
      body: [h("p", {}, text), h("pre", {}, excerpt(value, VALUE_BYTES))],
      answers: [{ text: revives ? t("Revive") : t("Delete the job"), kind: revives ? "primary" : "danger", action: () => ({ send, check, report }) }],
      cancelText: t("Close"),
    });
  }
}
