// Logging out ends the login of every tab of this console, and each tab invalidates its own token.
//
// A token is stored per tab. A logout changes a random mark in the storage that the tabs share, and a
// login is valid only with the mark of its start. A tab that was frozen or closed meanwhile therefore
// also notices the logout.

import { call, session } from "./api.js";
import { note } from "./dom.js";
import { LoginError } from "./errors.js";
import { t } from "./words.js";

const MARK = "logout";
const WARNING = "logout warning";
const TIMEOUT_MS = 4000;

const currentMark = () => localStorage.getItem(MARK) ?? "";
let isEnding = false;

/** Reload without the prompt about unsaved edits, so that the page cannot keep the previous user's data. */
export function reloadNow() {
  addEventListener("beforeunload", (event) => event.stopImmediatePropagation(), { capture: true });
  location.reload();
}

/** Call after each login. */
export function noteLogin() {
  sessionStorage.setItem(MARK, currentMark());
}

export function logOut() {
  localStorage.setItem(MARK, String(Math.random()));
  return endIfLoggedOut();
}

/** Resolves only if the tab's login continues. Otherwise, the page reloads. */
async function endIfLoggedOut() {
  const mark = sessionStorage.getItem(MARK) ?? (session.token ? "" : null); // An expired login has a mark, but no token.
  if (isEnding || mark === null || mark === currentMark()) return;
  isEnding = true;
  document.body.hidden = true;
  const invalidating = session.token ? invalidate() : "";
  session.end();
  sessionStorage.removeItem(MARK);
  sessionStorage.setItem(WARNING, await invalidating);
  reloadNow();
  await new Promise(() => {});
}

/** Send the token at once, and resolve to a warning if it stays valid. */
async function invalidate() {
  try {
    const { is_invalidated: isInvalidated } = await call("console/api/logout", {}, { timeoutMs: TIMEOUT_MS, isBackground: true });
    return isInvalidated ? "" : t("You are logged out. A JWT, or a token on an etcd member or an older petcd member, stays valid until it expires.");
  } catch (error) {
    if (error instanceof LoginError) return ""; // Another tab had the same token.
    return t("You are logged out, but the token may stay valid until it expires: {reason}", { reason: /** @type {Error} */ (error).message });
  }
}

/** Call before the page's first request. */
export async function followLogouts() {
  for (const name of ["storage", "pageshow", "focus"]) addEventListener(name, endIfLoggedOut);
  await endIfLoggedOut();
  const warning = sessionStorage.getItem(WARNING);
  sessionStorage.removeItem(WARNING);
  if (warning) note(warning);
}

/** Whether this tab is logging out, and so must not prompt for a login. */
export const isLoggingOut = () => isEnding;
