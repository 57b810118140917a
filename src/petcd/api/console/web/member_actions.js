// The dialogs that act on one member. Each states its effect on the quorum, and resolves to whether it acted.

import { call, session } from "./api.js";
import { ask, h, note } from "./dom.js";
import { health } from "./health.js";
import { isUp, nameOf } from "./members.js";
import { count, t } from "./words.js";

const paragraph = (text, kind = "") => h("p", { class: kind }, text);
const otherVoters = (member) => health.report.members.filter((each) => !each.is_learner && each.ID !== member.ID);

/** Return the member's entry in the health report. Throws if there is none, because the effect of an action is then unknown. */
function healthOf(member) {
  const reported = health.of(member.ID);
  if (!reported) throw new Error(t("The cluster's health is unknown. Try again in a few seconds."));
  return reported;
}

/** Describe the quorum of a cluster with these voters. `spare` is the number of failures that it tolerates. */
function quorumOf(voters) {
  const [needed, down] = [Math.floor(voters.length / 2) + 1, voters.filter((each) => !isUp(each))];
  const sentences = [t("Quorum would require {needed} of {voters} voters.", { needed, voters: voters.length })];
  if (down.length) sentences.push(t("Not available: {members}.", { members: down.map(nameOf).join(", ") }));
  const spare = voters.length - down.length - needed;
  if (spare < 0) sentences.push(t("The cluster would lose its quorum. Repair or remove the unavailable members first."));
  else if (spare === 0) sentences.push(t("The failure of one more voter would stop the cluster."));
  else sentences.push(count(spare, "The cluster would tolerate {n} failure.", "The cluster would tolerate {n} failures."));
  return { spare, text: sentences.join(" ") };
}

function effectOfRemoving(member) {
  const { is_learner: isLearner } = healthOf(member);
  if (!health.report.has_quorum) return { spare: -1, text: t("The membership cannot change without a quorum.") };
  if (isLearner) return { spare: Infinity, text: t("A learner does not count toward quorum.") };
  const remains = ({ code, params }) => code === "link_broken" && params.every(({ value }) => value !== nameOf(member));
  const effect = quorumOf(otherVoters(member));
  if (effect.spare < 0 || !health.report.findings?.some(remains)) return effect;
  return { spare: 0, text: t("Some members cannot reach each other, so the remaining voters may have no quorum. Repair the network first.") };
}

const showEffect = ({ spare, text }) => paragraph(text, spare < 0 ? "fault" : spare === 0 ? "notice" : "");

export function remove(member) {
  const [names, effect] = [{ member: nameOf(member) }, effectOfRemoving(member)];
  if (effect.spare < 0) return ask(t("{member} cannot be removed now", names), showEffect(effect), []);
  const start = () => {
    const now = effectOfRemoving(member);
    if (now.spare < effect.spare) throw new Error(`${t("Nothing was removed, because the cluster has changed.")} ${now.text}`);
    return call("v3/cluster/member/remove", { ID: member.ID });
  };
  const body = h("div", {}, paragraph(t("The member stops, and its data directory cannot be reused.")),
    healthOf(member).is_leader && paragraph(t("{member} is the leader, so writes pause until another member leads.", names)), showEffect(effect));
  return ask(t("Remove {member}?", names), body, [[t("Remove"), "danger", start]]);
}

export function promote(member) {
  const text = t("The learner becomes a voting member and counts toward quorum. Promotion fails if the learner has not caught up with the leader.");
  const body = h("div", {}, paragraph(text), showEffect(quorumOf([healthOf(member), ...otherVoters(member)])));
  return ask(t("Promote {member}?", { member: nameOf(member) }), body, [[t("Promote"), "primary", () => call("v3/cluster/member/promote", { ID: member.ID })]]);
}

export function makeLeader(member) {
  const start = () => call("console/api/move-leader", { targetID: member.ID });
  return ask(t("Make {member} the leader?", { member: nameOf(member) }), paragraph(t("Writes pause briefly, and no data is lost.")), [[t("Make leader"), "primary", start]]);
}

/** A member's own console can defragment only that member. */
export async function defragment(member) {
  const reported = healthOf(member);
  const isBlocking = !reported.petcd_version;
  const body = h("div", {}, paragraph(t("Defragmentation releases the unused disk space of this member only.")),
    paragraph(isBlocking ? t("An etcd member blocks all requests until it finishes.") : t("The member keeps serving, so the quorum is not affected.")),
    isBlocking && !reported.is_learner && !health.report.failure_tolerance && paragraph(t("The quorum needs this member, so the whole cluster may pause."), "notice"));
  const [path, request] = session.isStandalone ? ["console/api/defragment", { ID: member.ID }] : ["v3/maintenance/defragment", {}];
  const isDone = await ask(t("Defragment {member}?", { member: nameOf(member) }), body, [[t("Defragment"), "primary", () => call(path, request, { timeoutMs: 0 })]]);
  if (isDone) note(t("Member defragmented."), null, "good");
  return isDone;
}
