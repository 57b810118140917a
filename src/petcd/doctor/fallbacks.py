"""The steps for the case that a finding's first commands (`advice`) cannot help. No I/O.

Invariants:

* A fallback may rename data or compact the history, but deletes no file and no key.
* A fallback has a condition that only the operator can judge, such as that a disk is destroyed.
* Only `recovery` replaces a member's data.
* `interruptions` drops a fallback that would cost the quorum.
"""

from collections.abc import Callable
from shlex import quote

from petcd.base.data_faults import Fault
from petcd.client.failures import CertificateProblem, certificate_problems_in
from petcd.doctor.findings import Found, names
from petcd.doctor.recovery import Recovery
from petcd.doctor.repairs import stop_confirmed_cluster, stop_leaking_process
from petcd.doctor.situation import Situation
from petcd.doctor.steps import (
    APPLY,
    DISCARD_EDITS,
    RESTART,
    SLOW_ETCDCTL,
    START,
    STOP,
    Fallback,
    Step,
    change_description,
    edit_settings,
    in_image,
    on,
    setting,
)
from petcd.doctor.survey import HEALTHY, Survey, Surveyed

_TOLERANT_VOTERS_MIN = 3


def fallback_for(situation: Situation, found: Found) -> Fallback:
    """Return a finding's fallback, which has no steps if none is safe."""
    rule = _RULES.get(found.code)
    return rule(situation, found) if rule else Fallback()


def _for_unreachable_member(situation: Situation, found: Found) -> Fallback:
    if found.member.relayed:
        return _correct_client_urls(situation, found)
    return _for_suspected_loss(situation, found)


def _for_suspected_loss(situation: Situation, found: Found) -> Fallback:
    if found.member.facts or found.is_past:
        return Fallback()
    return Recovery(situation).without_data_of(found.member, is_guess=True)


def _for_reported_loss(situation: Situation, found: Found) -> Fallback:
    return Recovery(situation).without_data_of(found.member, is_guess=False)


def _for_exited_member(situation: Situation, found: Found) -> Fallback:
    if situation.survey.exit_notice(found.member).exit_case != Fault.NEEDS_NEW_ID:
        return _install_again(situation, found)
    if situation.copies.is_best_served and situation.survey.is_down(found.member):
        return Recovery(situation).replace(found.about)
    return Fallback()


def _restore_copied_backup(situation: Situation, found: Found) -> Fallback:
    survey = situation.survey
    if len(survey.responding) < len(survey.members):
        return Fallback()  # A member that does not respond may have the data.
    if len(survey.members) == 1:
        return Fallback()  # A new host that cannot reach its running cluster looks the same.
    restore = 'petcd backup restore "${BACKUP_COPY:?}"'
    steps = on(survey.members, STOP, "etcdutl set-aside")
    steps += on(survey.members[:1], restore) + on(survey.members, START)
    condition = "If these are all members, their data is lost, and BACKUP_COPY names the backup"
    return Fallback(condition, steps)


def _finish_rollout(situation: Situation, found: Found) -> Fallback:
    if not situation.survey.is_installed:
        return Fallback()
    return Fallback("If a host has missed a renewal or a CA rotation", [Step(APPLY)])


def _choose_history(situation: Situation, found: Found) -> Fallback:
    return Recovery(situation).choose_history()


def _replace_minority(situation: Situation, found: Found) -> Fallback:
    survey = situation.survey
    if situation.copies.is_best_served and len(survey.voters) - len(found.about) >= survey.quorum:
        return Recovery(situation).replace(found.about)
    return Fallback()


def _install_again(situation: Situation, found: Found) -> Fallback:
    if not situation.survey.is_installed:
        return Fallback()
    condition = (
        f"If the files or the data volume of {found.member.name} are lost or new, or an edit of "
        "its settings on the host is the cause"
    )
    return Fallback(condition, [Step(DISCARD_EDITS)])


def _renew_all_certificates(situation: Situation, found: Found) -> Fallback:
    if CertificateProblem.EXPIRED not in certificate_problems_in(found.member.error):
        return _finish_rollout(situation, found)
    condition = "If the clocks are right, and petcd init has issued the certificate"
    return Fallback(condition, change_description("--renew --all"))


def _correct_client_urls(situation: Situation, found: Found) -> Fallback:
    each = found.member
    steps = on([each], edit_settings(each), RESTART)
    return Fallback(f"If the client URLs of {each.name} are wrong", steps)


def _restart(situation: Situation, found: Found) -> Fallback:
    return Fallback("If the log shows no cause", on(found.about, RESTART))


def _remove_member(situation: Situation, found: Found) -> Fallback:
    if not situation.copies.is_best_served:
        return Fallback()
    at = situation.survey.leader or found.member
    steps = situation.call(at, f"etcdctl member remove {found.member.id:x}")
    return Fallback("If the member was added by mistake", steps)


def learners_to_promote(survey: Survey) -> list[Surveyed]:
    """Return the healthy learners that give a small cluster three voters, if there are enough."""
    healthy = [each for each in survey.members if survey.health(each) == HEALTHY]
    learners = [each for each in healthy if each.is_learner]
    missing = _TOLERANT_VOTERS_MIN - len(survey.voters)
    return learners[:missing] if 0 < missing <= len(learners) else []


def _promote_learners(situation: Situation, found: Found) -> Fallback:
    learners = learners_to_promote(situation.survey)
    if not (found.is_setup and learners):
        return Fallback()
    commands = [f"etcdctl member promote {each.id:x}" for each in learners]
    steps = situation.call(situation.survey.voters[0], *commands)
    return Fallback(f"If {names(learners)} should vote", steps)


def _compact(situation: Situation, found: Found) -> Fallback:
    """Discard the key history, which no other command frees."""
    at = situation.serving_voter
    if at is None:
        return Fallback()
    revision = _current_revision(situation, at)
    compaction = f"compaction --physical {revision}  # continue if it is already compacted"
    steps = situation.call(at, f"{SLOW_ETCDCTL} {compaction}")
    steps += situation.defragment(at) + situation.disarm_nospace(at)
    return Fallback("If no client needs the key history, and unwanted keys are deleted", steps)


def _current_revision(situation: Situation, at: Surveyed) -> str:
    """Return a shell word. A lookup also covers the keys that were deleted since the survey."""
    if situation.survey.is_installed and at.state.revision:
        return str(at.state.revision)
    (status,) = situation.call_member(at, "etcdctl endpoint status -w fields")
    return f'"$({status.command.text} | awk \'/^"Revision"/ {{print $3}}\')"'


def _start_new_backup(situation: Situation, found: Found) -> Fallback:
    """Rename the foreign timelines, or else the member's own timeline."""
    each, copies = found.member, situation.copies
    backups = [backup for backup in copies.backups if backup.holder is each]
    if not (backups and copies.is_best_served):
        return Fallback()
    foreign = [backup for backup in backups if backup is not copies.own_backup(each)]
    timelines = {backup.history.label.partition("@")[0] for backup in foreign or backups}
    directory = setting(each, "backup-dir")
    steps = []
    for name in sorted(timelines):
        new_name = f"{name}.old-{situation.stamp}"
        steps += on([each], in_image(f"mv {directory}/{quote(name)} {directory}/{quote(new_name)}"))
    ends = ", ".join(f"{backup.history.label}: {backup.history.revision}" for backup in backups)
    return Fallback(f"If the running cluster has the right data (last revisions: {ends})", steps)


_RULES: dict[str, Callable[[Situation, Found], Fallback]] = {
    "alarm_nospace": _compact,
    "backup_not_restorable": _start_new_backup,
    "backup_other_history": _choose_history,
    "backup_verification_failed": _start_new_backup,
    "client_url_wrong": _correct_client_urls,
    "cluster_data_missing": _restore_copied_backup,
    "cluster_replaced": stop_confirmed_cluster,
    "connections_refused": stop_leaking_process,
    "file_unusable": _install_again,
    "hash_mismatch": _replace_minority,
    "member_data_corrupt": _for_reported_loss,
    "member_data_displaced": _for_reported_loss,
    "member_data_missing": _for_reported_loss,
    "member_data_outdated": _for_reported_loss,
    "member_disk_failed": _for_reported_loss,
    "member_exited": _for_exited_member,
    "member_failing": _restart,
    "member_not_started": _remove_member,
    "member_restarting": _for_suspected_loss,
    "member_tls_failed": _renew_all_certificates,
    "member_unreachable": _for_unreachable_member,
    "no_failure_tolerance": _promote_learners,
    "other_history": _choose_history,
    "peer_tls_failed": _finish_rollout,
    "quota_nearly_full": _compact,
    "second_cluster": stop_confirmed_cluster,
}
