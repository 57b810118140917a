// The application shell: navigation, login and connection status. The URL fragment selects the page.

import { call, hooks, session, useCertificate } from "./api.js";
import { ask } from "./dialogs.js";
import { attempt, button, fill, h, icon, iconButton, note } from "./dom.js";
import { drafts } from "./drafts.js";
import { AuditPage } from "./audit.js";
import { ClusterPage } from "./cluster.js";
import { required, textField } from "./fields.js";
import { LoginError } from "./errors.js";
import { health, whyUnavailable } from "./health.js";
import { KeysPage } from "./keys.js";
import { LeasesPage } from "./leases.js";
import { live } from "./live.js";
import { followLogouts, isLoggingOut, logOut, noteLogin, reloadNow } from "./logout.js";
import { mode } from "./mode.js";
import { OverviewPage } from "./overview.js";
import { preferences } from "./preferences.js";
import { RecipesPage } from "./recipes.js";
import { update } from "./refresh.js";
import { TransferPage } from "./transfer.js";
import { UsersPage } from "./users.js";
import { WatchPage } from "./watch.js";
import { choose, language, t } from "./words.js";

const PAGES = {
  overview: [t("Overview"), OverviewPage],
  keys: [t("Keys"), KeysPage],
  watch: [t("Changes"), WatchPage],
  cluster: [t("Cluster"), ClusterPage],
  recipes: [t("Recipes"), RecipesPage],
  leases: [t("Leases"), LeasesPage],
  users: [t("Users"), UsersPage],
  audit: [t("Audit"), AuditPage],
  transfer: [t("Files"), TransferPage],
};
/** These pages open even if no key can be read, for example while the cluster has no quorum. */
const WITHOUT_KEYS = ["overview", "cluster"];
const made = {};
let keysState = "loading"; // "ready" once the keys and permissions are loaded, or the error of the last attempt
let unavailable = ""; // why the health report is all that the console can show
const content = h("main", {});
const state = h("span", { class: "state", role: "status" });
const who = h("span", { class: "who" });
const lock = h("button", { type: "button", class: "plain lock", onclick: changeMode }, icon("lock"), h("span", {}, t("Read-only")));

function frame() {
  const links = Object.entries(PAGES).map(([name, [title]]) =>
    h("a", { href: `#/${name}`, "data-page": name, class: name === "audit" && "admin" }, icon(name), h("span", {}, title)));
  const tools = h("div", { class: "tools" }, state, who, lock,
    iconButton("language", language === "zh" ? "Switch to English" : "Switch to Chinese", () => choose(language === "zh" ? "en" : "zh")),
    iconButton("theme", t("Switch between the dark and light themes"), changeTheme));
  // A phone shows the first pages and the current page. This button shows the others.
  const more = h("button", { type: "button", class: "plain more", "aria-expanded": "false" }, icon("more"), h("span", {}, t("More")));
  const onclick = ({ target }) => more.setAttribute("aria-expanded", String(more.contains(target) && more.ariaExpanded === "false"));
  document.body.append(
    h("nav", { "aria-label": t("Pages"), onclick }, h("a", { class: "brand", href: "#/overview" }, h("img", { src: "icon.svg", alt: "" }), "petcd"), links, more),
    health.banner, tools, content);
}

function changeMode() {
  if (mode.isFixed) return note(t("petcd console was started with --read-only, so it rejects all changes."));
  mode.toggle();
  note(mode.isReadOnly ? t("Read-only mode is on in this tab. Editing controls are hidden, and values cannot be edited.") : t("Read-only mode is off."));
  return showMode();
}

function showMode() {
  lock.setAttribute("aria-pressed", String(mode.isReadOnly));
  lock.title = mode.isReadOnly ? t("Read-only") : t("Turn on read-only mode to prevent accidental changes");
  lock.setAttribute("aria-label", lock.title);
}

function changeTheme() {
  const isDark = matchMedia("(prefers-color-scheme: dark)").matches;
  const now = document.documentElement.dataset.theme ?? (isDark ? "dark" : "light");
  document.documentElement.dataset.theme = now === "dark" ? "light" : "dark";
  preferences.setItem("theme", document.documentElement.dataset.theme);
}

/** The pages of an expired session stay open, because they can have unsaved input. */
const isBlocked = () => health.isStarting || (health.needsLogin && keysState !== "ready") || (health.isLoginImpossible && keysState instanceof LoginError);

async function route() {
  if (location.hash.startsWith("#key=")) return location.reload(); // the URL of a restarted `petcd console`
  const [, name, path] = /^#\/(\w+)\/?(.*)$/s.exec(location.hash) ?? [null, "overview", ""];
  if (!(name in PAGES)) return location.replace("#/overview");
  document.querySelectorAll("nav a[data-page]").forEach((link) =>
    link.dataset.page === name ? link.setAttribute("aria-current", "page") : link.removeAttribute("aria-current"));
  if (name !== "overview" && unavailable) return fill(content, h("p", { class: "empty" }, unavailable));
  if (keysState !== "ready" && !WITHOUT_KEYS.includes(name)) return fill(content, h("p", { class: "empty" }, keysState.message ?? t("Loading…")));
  fill(content, made[name].element);
  await made[name].show?.(path);
}

// -- login ----------------------------------------------------------------------------------------

let login = null;
let isLoginCanceled = false;
let lastUser = session.user; // whose data the pages hold, even after a canceled login
const hasHealth = new Promise((resolve) => health.listen(resolve));

/** Prompt for a login. Concurrent requests share one dialog. */
function needLogin() {
  login ??= askForLogin().finally(() => (login = null));
  return login;
}

async function askForLogin() {
  await hasHealth;
  if (health.isLoginImpossible || isLoggingOut()) return false;
  const before = lastUser;
  const { certificate } = session;
  session.end();
  const fields = {
    name: textField(t("User"), required(t("Enter a name.")), { name: "username", autocomplete: "username", value: before }),
    password: textField(t("Password"), String, { type: "password", name: "password", autocomplete: "current-password" }),
  };
  const text = before ? t("Your session has expired. Log in again; your input is preserved.") : t("This cluster requires authentication. Log in to continue.");
  const enter = async ({ name, password }) => {
    const { token } = await call("v3/auth/authenticate", { name, password }, { isBackground: true });
    session.begin(name, token);
    noteLogin();
    drafts.keepOnlyOf(name);
    lastUser = name;
  };
  const body = h("p", { class: "quiet" }, text);
  const isIn = await ask({ title: t("Log in"), body, fields, answers: [{ text: t("Log in"), kind: "primary", value: enter }] });
  isLoginCanceled = !isIn;
  if (isIn) health.refresh();
  if (isIn && before !== session.user) setTimeout(reloadForUser, 0, before || certificate);
  return Boolean(isIn);
}

function showUser() {
  if (health.needsLogin) update(who, !health.isLoginImpossible && button(t("Log in"), () => needLogin(), "primary"));
  else if (session.certificate) update(who, [h("b", { title: session.certificate }, session.certificate), " ", button(t("Log in"), () => needLogin(), "link")]);
  else update(who, session.user && [h("b", { title: session.user }, session.user), " ", button(t("Log out"), logOut, "link")]);
}

/** Reload after the user changed, so that the new user cannot see the previous user's data. */
function reloadForUser(before) {
  if (before) reloadNow();
  else attempt(() => made.keys.start());
}

// -- start ----------------------------------------------------------------------------------------

/** Load the keys and start the shared watch, retrying until it succeeds. */
async function begin() {
  for (;;) {
    keysState = await made.keys.start().then(() => "ready", (error) => error);
    if (!WITHOUT_KEYS.some((name) => made[name].element.isConnected)) route();
    showState();
    if (keysState === "ready") return;
    do await new Promise((go) => setTimeout(go, 1000));
    while (health.isStarting || (health.needsLogin && (health.isLoginImpossible || isLoginCanceled)));
  }
}

function showHealth() {
  if (health.needsLogin || health.error?.status === 0) live.distrust();
  showState();
  showUser();
  const before = unavailable;
  unavailable = isBlocked() ? whyUnavailable(keysState instanceof LoginError) : "";
  if (unavailable !== before && !made.overview.element.isConnected) route();
}

/** Show the state of the shared watch. A watch stays connected while the cluster is unhealthy, so the health takes precedence. */
function showState() {
  const { report, urgent } = health;
  const isConnecting = live.state === "off" && (keysState === "loading" || (health.needsLogin && keysState !== "ready"));
  const name = report && !report.has_quorum ? "no-quorum" : health.isStarting ? "starting" : urgent.length && live.state === "on" ? "degraded" : isConnecting ? "" : live.state;
  const texts = { on: t("live"), behind: t("catching up"), off: health.needsLogin ? t("login expired") : t("disconnected"), none: t("no readable keys"), busy: t("high write rate: refreshing periodically") };
  const text = { ...texts, starting: t("starting"), degraded: t("degraded"), "no-quorum": t("no quorum") }[name] ?? "";
  state.dataset.state = name;
  if (state.textContent !== text) state.textContent = text;
}

hooks.needLogin = needLogin;
live.onstate = showState;
health.listen(showHealth);
live.ondenied = () => attempt(() => made.keys.start());
live.observe((gap) => {
  if (gap?.reason !== "restored") return;
  note(t("The cluster was restored or replaced, so this page has reloaded its data."));
  attempt(() => made.keys.start()); // The permissions can differ too.
});
if (preferences.getItem("theme")) document.documentElement.dataset.theme = preferences.getItem("theme");
const key = /^#key=([\w-]*)/.exec(location.hash);
if (key) {
  sessionStorage.setItem("key", key[1]);
  history.replaceState(null, "", "#/overview");
}
await followLogouts();
await useCertificate();
frame();
showUser();
showMode();
for (const [name, [, Page]] of Object.entries(PAGES)) made[name] = new Page();
addEventListener("hashchange", route);
addEventListener("unhandledrejection", (event) => note(event.reason?.message ?? String(event.reason), null, "bad"));
begin();
health.refresh();
route();
