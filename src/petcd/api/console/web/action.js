// An action is one change to the cluster. It holds everything that it sends, so the state of the page
// cannot affect it.
//
// If a response is lost, the action reads the cluster to find out what happened. It sends its request
// again only on the user's request, and only if the cluster still does not show the change. The first
// request may still be in transit then, so a request must fail, or change nothing, if it arrives twice.

import { mayHaveApplied } from "./errors.js";
import { t } from "./words.js";

/**
 * @template T
 * @typedef {object} Steps
 * @property {(isRepeated: boolean) => Promise<T>} send Make the change. Throws Conflict if its condition does not hold.
 * @property {() => Promise<T | false | null | undefined>} [check] Return the result of `send` if the cluster shows the
 *   change. A change that no read can show has no check.
 * @property {(result: T) => void} [report] Show the result. It is called once.
 */

/** Nothing was changed, because the cluster is no longer as the user saw it. */
export class Conflict extends Error {}

/** The server has neither confirmed nor rejected a change. */
export class Unconfirmed extends Error {}

/** @param {unknown} error */
export const messageOf = (error) => (error instanceof Error ? error.message : String(error));

/** @template T */
export class Action {
  #steps;
  #isUnconfirmed = false;

  /** @param {Steps<T>} steps */
  constructor(steps) {
    this.#steps = steps;
  }

  /**
   * Make the change, and return its result. After Unconfirmed, the caller may run the action again.
   * Any other error means that the server has rejected the change.
   * @param {(error: unknown) => void} onchecking Called with the error before the action looks for its change.
   */
  async run(onchecking = () => {}) {
    const result = (this.#isUnconfirmed && (await this.#check())) || (await this.#send(onchecking));
    this.#steps.report?.(result);
    return result;
  }

  /** After Unconfirmed, look for the change again without sending it. Throws Unconfirmed if it is not there. */
  async confirm() {
    const result = await this.#check();
    if (!result) throw new Unconfirmed(this.#notFound);
    this.#steps.report?.(result);
  }

  /** @param {(error: unknown) => void} onchecking */
  async #send(onchecking) {
    const isRepeated = this.#isUnconfirmed;
    try {
      return await this.#steps.send(isRepeated);
    } catch (error) {
      // The rejection of a repeated request can be the effect of the first request.
      if (!isRepeated && !mayHaveApplied(error)) throw error;
      this.#isUnconfirmed = true;
      onchecking(error);
      const result = await this.#check();
      if (result) return result;
      if (!mayHaveApplied(error)) throw error;
      throw new Unconfirmed(`${messageOf(error)} ${this.#notFound}`, { cause: error });
    }
  }

  get #notFound() {
    return this.#steps.check ? t("The cluster does not show the change so far.") : t("It is unknown whether the change was applied.");
  }

  async #check() {
    try {
      return await this.#steps.check?.();
    } catch (error) {
      throw new Unconfirmed(`${messageOf(error)} ${t("It is unknown whether the change was applied.")}`, { cause: error });
    }
  }
}
