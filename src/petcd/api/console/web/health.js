// The cluster's health, as `petcd doctor` reports it, and the banner that every page shows while the
// cluster has no quorum, an unreachable member or an alarm.

import { call, NoQuorumError, session } from "./api.js";
import { FINDINGS, REASONS } from "./chinese_findings.js";
import { h } from "./dom.js";
import { Poller, update } from "./refresh.js";
import { language, t } from "./words.js";

const EVERY_MS = 1000;
const STANDALONE_EVERY_MS = 1500; // `petcd console` connects to every member for each report
const CONFIRM_MS = 300;
const TIMEOUT_MS = 5000;
const IN_BANNER = /^(server_unreachable|cluster_unreachable|no_quorum|no_leader|member_unreachable|member_without_leader|alarm_\w+)$/;

const listeners = [];
let isConfirming = false;

export const health = {
  /** The latest response of /console/api/doctor, or null. */
  report: null,
  /** Why there is no report: an ApiError, or null before the first response. */
  error: null,
  /** The findings that the banner shows. */
  urgent: [],
  banner: h("div", { class: "banner", role: "alert" }),
  listen(listener) { listeners.push(listener); },
  refresh: () => poller.run(),
  /** Return the reported health of the member with this ID, or undefined. */
  of(id) { return this.report?.members?.find((member) => member.ID === id); },
};

const poller = new Poller(async (isCurrent) => {
  const asked = call("console/api/doctor", {}, { timeoutMs: TIMEOUT_MS, isBackground: true });
  const [report, error] = await asked.then((found) => [found, null], (failure) => [null, failure]);
  if (!isCurrent()) return 0;
  const urgent = report ? (report.findings ?? []).filter(({ code }) => IN_BANNER.test(code)) : findingsOf(error);
  // One slow response must not raise the banner, so a second request confirms a new problem.
  const isNew = urgent.some((one) => !health.urgent.some((old) => old.code === one.code && old.member_id === one.member_id));
  isConfirming = isNew && !isConfirming;
  if (isConfirming) return CONFIRM_MS;
  Object.assign(health, { report, error, urgent });
  drawBanner();
  listeners.forEach((listener) => listener());
  return session.isStandalone ? STANDALONE_EVERY_MS : EVERY_MS;
}, () => true);

/** Return what the banner shows if the request for a report failed. */
function findingsOf(error) {
  if (error instanceof NoQuorumError) {
    const problem = t("This member has no leader: quorum is lost, or the member is partitioned. Logins fail until a majority of the members is connected. Start or reconnect the other members. If they are lost for good, run `petcd recover` on a surviving member.");
    return [{ code: "login_impossible", severity: "critical", problem }];
  }
  if (error.status) return [];
  const problem = t("The server of this console is not responding, so the data on this page may be outdated.");
  return [{ code: "server_unreachable", severity: "critical", problem }];
}

function drawBanner() {
  const { banner, urgent, report } = health;
  const [page, text] = urgent.some(({ code }) => code === "alarm_nospace") ? ["cluster", t("Clear the alarm")] : ["overview", t("What to do")];
  banner.classList.toggle("critical", urgent.some(({ severity }) => severity === "critical"));
  update(banner, urgent.length > 0 && [
    h("ul", {}, urgent.map((finding) => h("li", {}, textsOf(finding)[0]))),
    report && h("a", { href: `#/${page}` }, text),
  ]);
}

/** Return a finding's problem and advice in the user's language. */
export function textsOf({ code, params = [], problem, advice }) {
  const translated = language === "zh" && FINDINGS[code];
  const values = Object.fromEntries(params.map(({ name, value }) => [name, value]));
  return translated ? translated.map((text) => t(text, values)) : [problem, advice];
}

/** Return why a check did not run, in the user's language. */
export const reasonOf = ({ reason, text }) => (language === "zh" && REASONS[reason]) || text;
