"""The first commands for each finding. `fallbacks` has the steps for when they fail. No I/O.

A finding either has a rule in `_RULES`, or gets `_host_commands` on each of its members.

Invariants:

* These commands never move or delete a member's data or a backup file.
* A host that `petcd install` has set up gets the commands of the manual's runbooks.
* `interruptions` removes any stop or restart that would cost the quorum.
"""

from collections.abc import Callable, Sequence
from shlex import quote

from petcd.base.data_faults import CRASHES_FILE, REPAIRS_FILE, Fault
from petcd.doctor import repairs
from petcd.doctor.fallbacks import learners_to_promote
from petcd.doctor.findings import Found
from petcd.doctor.situation import Situation
from petcd.doctor.steps import (
    APPLY,
    KERNEL_LOG,
    LISTENERS,
    LOG,
    RESTART,
    START,
    STOP,
    Command,
    Kind,
    Step,
    backup_words,
    change_description,
    edit_settings,
    in_image,
    on,
    set_join,
    setting,
)
from petcd.doctor.survey import Surveyed, has_room_for_copy


def commands_for(situation: Situation, found: Found) -> list[Step]:
    """Return the next steps, which are safe whatever the cause turns out to be."""
    rule = _RULES.get(found.code, _on_each_host)
    return rule(situation, found)


def _on_each_host(situation: Situation, found: Found) -> list[Step]:
    steps = []
    for each in situation.affected(found):
        steps += on([each], *_host_commands(each, found))
    return steps


def _host_commands(member: Surveyed, found: Found) -> list[Command | str]:
    match found.code:
        case "member_disk_full":
            return [LOG, _free_space(member), in_image("df -i"), START]
        case "member_data_displaced" | "member_disk_failed":
            return [LOG, _free_space(member), START]
        case "member_not_started":
            return [LOG, START]
        case "restart_differs" if found.params.get("path", "").endswith(".wants/etcd.service"):
            return ["systemctl enable etcd"]
        case "member_restarting" if member.has_crashed_often:
            record = f"{setting(member, 'data-dir')}/{CRASHES_FILE}"
            return [LOG, KERNEL_LOG, in_image(f"rm -f {record}  # once the cause is corrected")]
        case "member_restarting":
            return [LOG, KERNEL_LOG, "systemctl cat etcd", START]
        case "member_repaired":
            return [KERNEL_LOG, in_image(f"rm -f {setting(member, 'data-dir')}/{REPAIRS_FILE}")]
        case "member_tls_failed":
            return [LOG, LISTENERS, *_list_file(member, "cert-file")]
        case "peer_tls_failed":
            return [LOG, *_repair_peer_tls(member)]
        case "peer_url_unreachable":
            return [LISTENERS, edit_settings(member), RESTART]
        case "backup_key_mismatch" | "security_setting_invalid" | "setting_ignored":
            return [edit_settings(member), RESTART]
        case "backup_missing" | "member_name_duplicate":
            return [edit_settings(member)]
        case "peer_auth_disabled" | "client_tls_disabled" | "peer_tls_disabled":
            return [edit_settings(member)]
        case "link_drops_packets" | "link_unstable":
            return ["ip -s link"]
        case "slow_process":
            return ["top -b -n 1 | head -n 20", "systemctl cat etcd"]
        case "clock_drift":
            return ["date -u", "timedatectl set-ntp true"]
        case "version_skew":
            return [in_image("etcd --version")]
    return _storage_commands(member, found)


def _storage_commands(member: Surveyed, found: Found) -> list[Command | str]:
    match found.code:
        case "member_data_outdated" | "disk_outgrown":
            return [_free_space(member)]
        case "disk_too_small":
            flags = ("data-dir", "wal-dir", "backup-dir")
            return [_free_space(member, flag) for flag in flags if flag in member.settings]
        case "disk_nearly_full":
            return [_free_space(member, found.params["use"] + "-dir")]
        case "slow_disk" | "slow_syncs" | "disk_corruption":
            return [KERNEL_LOG, _free_space(member)]
        case "backup_disk_nearly_full" | "backup_disk_filling" | "backup_shortened":
            return [_free_space(member, "backup-dir")]
        case "offsite_copy_missing" | "offsite_copy_stale" if _lacks_rclone(member):
            return ["apt-get install -y rclone  # or with this host's package manager"]
        case "backup_verification_incomplete":
            return [in_image("df -h")]
        case "inodes_exhausted" if "path" in found.params:
            volume = quote(found.params["path"])
            return [
                in_image(f"df -i {volume}"),
                in_image(f"du --inodes -xS {volume} | sort -n | tail -n 5"),
            ]
        case "data_set_aside":
            directory = setting(member, "data-dir")
            return [
                in_image(f"du -sh {directory}/{quote(path)}") for path in member.disks.set_aside
            ]
    return [LOG]


def _lacks_rclone(member: Surveyed) -> bool:
    backup = member.known.backup
    return bool(backup and backup.remote and backup.remote.failure == "cannot run rclone")


def _free_space(member: Surveyed, flag: str = "data-dir") -> Command:
    path = member.settings.get(flag)
    return in_image(f"df -h {quote(path)}") if path else in_image("df -h")


def _list_file(member: Surveyed, flag: str) -> list[Command]:
    path = member.settings.get(flag)
    return [in_image(f"ls -l {quote(path)}")] if path else []


def _repair_peer_tls(member: Surveyed) -> list[Command]:
    """A member reloads its certificates by itself, but its listen URLs only at a restart."""
    urls = member.settings.get("listen-peer-urls", "").split(",")
    is_plain = all(url.startswith("http:") for url in urls)
    if is_plain and any(url.startswith("https:") for url in member.peer_urls):
        return [edit_settings(member).noted("use https:// in listen-peer-urls"), RESTART]
    return _list_file(member, "peer-cert-file")


def _start_exited_member(situation: Situation, found: Found) -> list[Step]:
    survey, each = situation.survey, found.member
    repair = repairs.give_data_back(survey, each, survey.exit_notice(each).exit_denied_dir)
    return on([each], LOG, *repair, START)


def _reach_backup_directory(situation: Situation, found: Found) -> list[Step]:
    steps = []
    for each in situation.affected(found):
        shown = in_image(f"ls -ld {setting(each, 'backup-dir')}"), _free_space(each, "backup-dir")
        steps += on([each], *shown, *repairs.repair_backup_directory(situation, found, each))
    return steps


def _add_removed_member(situation: Situation, found: Found) -> list[Step]:
    """The description decides whether the endpoint's member belongs to the cluster."""
    steps = _on_each_host(situation, found)
    return [*steps, Step(APPLY)] if situation.survey.is_installed else steps


def _start_members(situation: Situation, found: Found) -> list[Step]:
    return [step for each in situation.affected(found) for step in _start_member(situation, each)]


def _start_member(situation: Situation, member: Surveyed) -> list[Step]:
    if not situation.survey.is_down(member):
        return situation.call_member(member, "etcdctl endpoint health") + on(
            [member], LOG, LISTENERS
        )
    if not member.is_silent:
        return on([member], LOG, START)
    if situation.survey.has_quorum:
        return on([member], LOG, RESTART)
    # The member may only be cut off from here, and would not serve again without a quorum.
    return on([member], LOG, START, "systemctl kill --signal=CONT etcd")


def _start_unlisted_members(situation: Situation, found: Found) -> list[Step]:
    members = situation.survey.members
    known = {peer.ID for each in members for peer in each.state.peers}
    missing = sorted(known - {each.id for each in members})
    if not missing:
        return on(members, LOG)
    return [Step(START, f"{member_id:x}") for member_id in missing]


def _mount_data_volume(situation: Situation, found: Found) -> list[Step]:
    each = found.member
    if each.state.fault == Fault.AWAITS_VOLUME:
        return on([each], "mount -a")  # A restart would begin the wait again.
    if each.facts or situation.survey.is_stopped(each):
        return _remount([each])
    return _start_member(situation, each)


def _remount(members: Sequence[Surveyed]) -> list[Step]:
    return on(members, STOP, "mount -a") + on(members, START)


def _preserve_histories(situation: Situation, found: Found) -> list[Step]:
    copies = situation.copies
    if copies.empty:
        return _remount(copies.empty)
    members = situation.affected(found)
    if snapshots := situation.save_snapshots(members):
        return snapshots + on(copies.unread, LOG)
    return on(members, LOG)


def _save_all_members(situation: Situation, found: Found) -> list[Step]:
    return situation.save_snapshots(situation.survey.members) or on(situation.affected(found), LOG)


def _verify_backup(situation: Situation, found: Found) -> list[Step]:
    steps = situation.save_snapshots(found.about)[:1]
    for each in found.about:  # Each host may have its own backup directory.
        words = "" if situation.survey.is_installed else f" {backup_words(each)}"
        steps += on([each], in_image(f"petcd backup verify{words}"))
    return steps


def _probe_peers(situation: Situation, found: Found) -> list[Step]:
    each, *peers = found.about
    if situation.survey.is_installed:
        return on(found.about, LOG, LISTENERS)
    if not peers:
        peers = [other for other in situation.survey.members if other is not each]
    requests = [_peer_request(each, url) for peer in peers for url in peer.peer_urls]
    return on([each], LOG, *requests)


def _peer_request(member: Surveyed, url: str) -> str:
    """Return a request from a member's host to a peer URL, with the member's certificate."""
    words = ["curl -sS --max-time 3"]
    if "peer-auto-tls" in member.settings:
        words.append("--insecure")
    else:
        flags = {"cacert": "peer-trusted-ca-file", "cert": "peer-cert-file", "key": "peer-key-file"}
        for option, flag in flags.items():
            if flag in member.settings:
                words.append(f"--{option} {setting(member, flag)}")
    return " ".join([*words, "--url", quote(url + "/version")])


def _inspect_handshake(situation: Situation, found: Found) -> list[Step]:
    own_certificate = dict(situation.options.variables).get("ETCDCTL_CERT")
    if not (own_certificate and found.member.rejects_client):
        return _on_each_host(situation, found)
    dates = Step(Command(f"openssl x509 -noout -issuer -dates -in {quote(own_certificate)}"))
    return [dates, *on([found.member], LOG, *_list_file(found.member, "trusted-ca-file"))]


def _renew_certificate(situation: Situation, found: Found) -> list[Step]:
    flag = found.params["use"].removeprefix("--")
    if _has_certificates_from_init(found.member):
        # Without --all, a certificate with a short lifetime may not be due yet.
        renewal, apply = change_description("--new-ca" if "trusted" in flag else "--renew --all")
        return [renewal, apply] if situation.survey.is_installed else [renewal]
    steps = []
    for each in found.about:
        steps += on([each], *(_list_file(each, flag) or [LOG]))
    return steps


def _has_certificates_from_init(member: Surveyed) -> bool:
    is_named_by_init = member.settings.get("peer-trusted-ca-file", "").endswith("/peer-ca.pem")
    return is_named_by_init and "statefulset" not in member.settings


def _renew_client_certificate(situation: Situation, found: Found) -> list[Step]:
    if situation.survey.is_installed:
        return change_description("--renew --all")
    return [Step(Command('openssl x509 -noout -subject -dates -in "${CLIENT_CERT_FILE:?}"'))]


def _enable_backup(situation: Situation, found: Found) -> list[Step]:
    if situation.survey.is_installed:
        return change_description("--backup-dir /var/backups/etcd")
    return _on_each_host(situation, found)


def _align_settings(situation: Situation, found: Found) -> list[Step]:
    flags = found.params["settings"].split(", ")
    if situation.survey.is_installed and all(flag.endswith("trusted-ca-file") for flag in flags):
        # It completes a CA rotation, and restarts no member.
        files = " and ".join(setting(found.member, flag.removeprefix("--")) for flag in flags)
        note = f"it keeps a CA that was added by hand, so compare {files} with the other hosts' too"
        return [Step(Command(f"{APPLY.text}; {note}", Kind.APPLY))]
    return on([found.member], edit_settings(found.member), RESTART)  # One restart at a time.


def _show_usage(situation: Situation, found: Found) -> list[Step]:
    return situation.call(found.member, "petcd usage")


def _end_nospace(situation: Situation, found: Found) -> list[Step]:
    # The alarm may name a member that is down, or a learner, which rejects the calls.
    at = situation.serving_voter or situation.affected(found)[0]
    steps = situation.call(at, "petcd usage")
    for each in found.about:
        steps += on([each], _free_space(each))
    if all(has_room_for_copy(facts) for _, facts in situation.survey.responding):
        steps += situation.defragment(at)
    return steps + situation.disarm_nospace(at)


def _enable_auth(situation: Situation, found: Found) -> list[Step]:
    at = situation.survey.members[0]
    return situation.call(at, "etcdctl user add root", "etcdctl auth enable")


def _add_voters(situation: Situation, found: Found) -> list[Step]:
    survey = situation.survey
    if not found.is_setup:
        return on(survey.members, LOG)
    if learners_to_promote(survey):
        return situation.call(survey.voters[0], "etcdctl member list")
    if survey.is_installed:
        return change_description("--member NAME=ADDRESS")
    yaml = '"${ETCD_CONFIG_FILE:?}"' if "config-file" in survey.members[0].settings else ""
    return [Step(each, "a new member") for each in (set_join(survey, yaml), START)]


_RULES: dict[str, Callable[[Situation, Found], list[Step]]] = {
    "alarm_corrupt": _save_all_members,
    "alarm_nospace": _end_nospace,
    "auth_disabled": _enable_auth,
    "backup_failing": _reach_backup_directory,
    "backup_missing": _enable_backup,
    "backup_not_restorable": _verify_backup,
    "backup_other_history": _preserve_histories,
    "backup_unavailable": _reach_backup_directory,
    "backup_verification_failed": _verify_backup,
    "certificate_expired": _renew_certificate,
    "certificate_expiring": _renew_certificate,
    "client_certificate_expiring": _renew_client_certificate,
    "cluster_replaced": repairs.stop_older_cluster,
    "cluster_unreachable": _start_members,
    "connections_refused": repairs.show_leaking_process,
    "different_clusters": _save_all_members,
    "endpoint_unreachable": _add_removed_member,
    "file_unusable": repairs.repair_file,
    "hash_mismatch": _save_all_members,
    "link_broken": _probe_peers,
    "member_cannot_copy": _probe_peers,
    "member_data_missing": _mount_data_volume,
    "member_exited": _start_exited_member,
    "member_tls_failed": _inspect_handshake,
    "member_unreachable": _start_members,
    "member_without_leader": _probe_peers,
    "no_failure_tolerance": _add_voters,
    "other_history": _preserve_histories,
    "quorum_lost": _start_unlisted_members,
    "quota_nearly_full": _show_usage,
    "second_cluster": repairs.stop_older_cluster,
    "settings_differ": _align_settings,
    "slow_network": _probe_peers,
}
