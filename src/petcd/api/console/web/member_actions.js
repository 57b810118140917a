// The dialogs that act on one member. Each states its effect on the quorum.

import { Action } from "./action.js";
import { call, session } from "./api.js";
import { ask, warning } from "./dialogs.js";
import { h, note } from "./dom.js";
import { health } from "./health.js";
import { isUp, nameOf } from "./members.js";
import { count, t } from "./words.js";

const paragraph = (text, kind = "") => h("p", { class: kind }, text);
const otherVoters = (member) => health.report.members.filter((each) => !each.is_learner && each.ID !== member.ID);

/** Return the members as the console's member knows them. This needs no quorum. */
export const listMembers = async () => (await call("v3/cluster/member/list", { linearizable: false })).members;
const findMember = async ({ ID }) => (await listMembers()).find((each) => each.ID === ID);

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

export const showEffect = ({ spare, text }) => paragraph(text, spare < 0 ? "fault" : spare === 0 ? "notice" : "");

/** Describe the quorum after a voter has been added to `members`, and before it has started. */
export function effectOfAddingVoter(members) {
  const voters = members.filter(({ isLearner }) => !isLearner);
  const up = voters.filter((each) => (health.of(each.ID) ? isUp(health.of(each.ID)) : each.name)).length;
  const values = { up, voters: voters.length + 1, needed: Math.floor((voters.length + 1) / 2) + 1 };
  const sentences = [t("Quorum would require {needed} of {voters} voters.", values), t("Only {up} would be available until the new member starts.", values)];
  const spare = up - values.needed;
  if (spare < 0) sentences.push(t("The cluster loses its quorum, and rejects reads and writes until the new member runs. If that member cannot start, the cluster needs a recovery. A learner has no such risk."));
  else if (spare === 0) sentences.push(t("The failure of one more voter would stop the cluster."));
  return { spare, text: sentences.join(" ") };
}

/** Link to the consoles of the other members, or list their URLs for `petcd console --endpoints`. */
function otherConsoles(member, members) {
  const urls = members.filter(({ ID, isLearner }) => ID !== member.ID && !isLearner).flatMap(({ clientURLs = [] }) => clientURLs).filter((url) => /^https?:/.test(url));
  return h("ul", { class: "names" }, urls.map((url) => h("li", {}, session.isStandalone ? h("code", {}, url) : h("a", { href: `${url}/console/#/cluster` }, url))));
}

/** `isOwn` is true if the page reaches the cluster only through this member. */
export async function remove(member, members, isOwn) {
  const [names, effect] = [{ member: nameOf(member) }, effectOfRemoving(member)];
  if (effect.spare < 0) return ask({ title: t("{member} cannot be removed now", names), body: showEffect(effect) });
  const action = () => {
    const now = effectOfRemoving(member);
    if (now.spare < effect.spare) throw new Error(`${t("Nothing was removed, because the cluster has changed.")} ${now.text}`);
    return {
      send: () => call("v3/cluster/member/remove", { ID: member.ID }),
      check: async () => !(await findMember(member)),
      report: () => note(t("{member} was removed.", names), null, "good"),
    };
  };
  const own = session.isStandalone ? t("This page reaches the cluster only through {member}, and stops working when it is removed. To continue, restart petcd console with one of these endpoints:", names)
    : t("{member} serves this page, so the page stops working, and may not receive the confirmation. Continue in the console of another member:", names);
  const body = [paragraph(t("The member stops, and its data directory cannot be reused.")),
    healthOf(member).is_leader && paragraph(t("{member} is the leader, so writes pause until another member leads.", names)), showEffect(effect),
    isOwn && [warning(own), otherConsoles(member, members)]];
  const isDone = await ask({ title: t("Remove {member}?", names), body, answers: [{ text: t("Remove"), kind: "danger", action }] });
  if (isDone && isOwn) await ask({ title: t("{member} was removed.", names), body: [paragraph(t("This page no longer reaches the cluster. The other members are:")), otherConsoles(member, members)] });
}

export function promote(member) {
  const text = t("The learner becomes a voting member and counts toward quorum. Promotion fails if the learner has not caught up with the leader.");
  const effect = quorumOf([healthOf(member), ...otherVoters(member)]);
  const action = () => ({
    send: () => call("v3/cluster/member/promote", { ID: member.ID }),
    check: () => findMember(member).then((found) => found && !found.isLearner),
  });
  const answers = [{ text: t("Promote"), kind: effect.spare < 0 ? "danger" : "primary", action }];
  return ask({ title: t("Promote {member}?", { member: nameOf(member) }), body: [paragraph(text), showEffect(effect)], answers });
}

export function makeLeader(member) {
  const action = () => ({
    send: () => call("console/api/move-leader", { targetID: member.ID }),
    check: async () => (await call("v3/maintenance/status")).leader === member.ID,
  });
  const body = paragraph(t("Writes pause briefly, and no data is lost."));
  return ask({ title: t("Make {member} the leader?", { member: nameOf(member) }), body, answers: [{ text: t("Make leader"), kind: "primary", action }] });
}

/** A member's own console can defragment only that member. */
export function defragment(member) {
  const reported = healthOf(member);
  const isBlocking = !reported.petcd_version;
  const body = [paragraph(t("Defragmentation releases the unused disk space of this member only.")),
    paragraph(isBlocking ? t("An etcd member blocks all requests until it finishes.") : t("The member keeps serving, so the quorum is not affected.")),
    isBlocking && !reported.is_learner && !health.report.failure_tolerance && paragraph(t("The quorum needs this member, so the whole cluster may pause."), "notice")];
  const [path, request] = session.isStandalone ? ["console/api/defragment", { ID: member.ID }] : ["v3/maintenance/defragment", {}];
  const action = () => ({ send: () => call(path, request, { timeoutMs: 0 }), report: () => note(t("Member defragmented."), null, "good") });
  return ask({ title: t("Defragment {member}?", { member: nameOf(member) }), body, answers: [{ text: t("Defragment"), kind: "primary", action }] });
}

/** Clearing an alarm needs no confirmation, because a member raises it again if its cause remains. */
export function clearAlarm(ID) {
  const isCleared = ({ alarms = [] }) => !alarms.some(({ memberID, alarm }) => memberID === ID && alarm === "NOSPACE");
  return new Action({
    send: () => call("v3/maintenance/alarm", { action: "DEACTIVATE", memberID: ID, alarm: "NOSPACE" }),
    check: () => call("v3/maintenance/alarm", { action: "GET" }).then(isCleared),
  }).run();
}
