// Polls the cluster's health, as `petcd doctor` reports it, and draws the banner of every page. While the
// member is starting, or a login is impossible, the report has only the facts that /petcd/state shows.

import { call, getPublic, session } from "./api.js";
import { h } from "./dom.js";
import { LoginError } from "./errors.js";
import { incidentsOf, problemOf } from "./findings.js";
import { isUp } from "./members.js";
import { Poller, update } from "./refresh.js";
import { count, t } from "./words.js";

const EVERY_MS = 1000;
const STANDALONE_EVERY_MS = 1500; // `petcd console` connects to every member for each report
const CONFIRM_MS = 300;
const TIMEOUT_MS = 15000;

const listeners = [];
let isConfirming = false;

export const health = {
  /** The latest report, or null. */
  report: null,
  /** Why there is no complete report: an ApiError, or null. */
  error: null,
  incidents: [],
  /** The incidents that the banner shows. */
  urgent: [],
  banner: h("div", { class: "banner", role: "alert" }),
  /** The hexadecimal ID of the member that serves an incomplete report, if it has one. */
  ownId: "",
  isStarting: false,
  get needsLogin() { return this.error instanceof LoginError; },
  /** A login needs a leader. */
  isLoginImpossible: false,
  listen(listener) { listeners.push(listener); },
  refresh: () => poller.run(),
  /** Return the reported health of the member with this ID, or undefined. */
  of(id) { return this.report?.members?.find((member) => member.ID === id); },
};

async function load() {
  try {
    const report = await call("console/api/doctor", {}, { timeoutMs: TIMEOUT_MS, isBackground: true });
    return { report, error: null, isStarting: false, isLoginImpossible: !report.has_quorum };
  } catch (error) {
    const { state = "ready", has_leader: hasLeader = true, member_id: ownId } = (error.status && (await getPublic("petcd/state"))) || {};
    const isLoginImpossible = state !== "ready" || !hasLeader;
    const report = isLoginImpossible ? (await getPublic("console/health")) ?? health.report : null;
    return { report, error, ownId, isStarting: state !== "ready", isLoginImpossible };
  }
}

const poller = new Poller(async (isCurrent) => {
  const loaded = await load();
  const { report, error } = loaded;
  if (!isCurrent()) return 0;
  const incidents = incidentsOf(report ?? { findings: error.status ? [] : [noResponse()] });
  const urgent = incidents.filter((incident) => isUrgent(incident, report));
  // One slow response must not raise the banner, so a second request confirms a new problem.
  const isNew = urgent.some((one) => !health.urgent.some((old) => old.code === one.code && old.member_id === one.member_id));
  isConfirming = isNew && !isConfirming && Boolean(health.report);
  if (isConfirming) return CONFIRM_MS;
  Object.assign(health, loaded, { incidents, urgent });
  drawBanner();
  listeners.forEach((listener) => listener());
  return session.isStandalone ? STANDALONE_EVERY_MS : EVERY_MS;
}, () => true);

/** A latency can change with each sample, and a banner that comes and goes would move the page's controls. */
const isUrgent = ({ code, isCritical, member_id: id }, report) =>
  (isCritical && !code.startsWith("slow_")) || report.members?.some((member) => member.ID === id && !isUp(member));

const noResponse = () => ({
  code: "server_unreachable",
  severity: "critical",
  problem: t("The server of this console is not responding, so the data on this page may be outdated."),
  advice: t("Check that the server is running, or open the console of another member."),
});

/** The banner has the first cause and the critical consequences. The overview has the rest. */
function drawBanner() {
  const { banner, incidents, urgent } = health;
  const effects = urgent.flatMap(({ consequences }) => consequences).filter(({ severity }) => severity === "critical");
  const [page, text] = urgent[0]?.code === "alarm_nospace" ? ["cluster", t("Clear the alarm")] : ["overview", t("What to do")];
  banner.classList.toggle("critical", urgent.some(({ isCritical }) => isCritical));
  update(banner, urgent.length > 0 && [
    h("ul", {}, [urgent[0], ...effects].map((finding) => h("li", {}, problemOf(finding)))),
    incidents.length > 1 && h("span", {}, count(incidents.length, "{n} incident", "{n} incidents")),
    h("a", { href: `#/${page}` }, text),
  ]);
}

/** Return why the console cannot show the cluster's data, or "". `petcd console` reports an outage without
 * a login, so only another request shows that the page `lacksLogin`. */
export function whyUnavailable(lacksLogin = false) {
  if (health.isStarting) return t("This member does not serve clients yet. The other pages open when it is ready.");
  if (!health.needsLogin && !lacksLogin) return "";
  return health.isLoginImpossible ? t("Logins fail while this member has no leader. The overview shows what needs no login.") : t("Log in to continue.");
}
