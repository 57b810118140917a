"""The shell commands for each finding. This module does no I/O.

Invariants:

* The `commands` of a finding never move or delete a member's data or a backup file.
* The `fallback` may rename data or compact the history, but deletes no file and no key. It has a
  condition that only the operator can judge, such as whether a disk is lost for good.
* A host that `petcd install` has set up gets the commands of the manual's runbooks.
"""

from collections.abc import Callable, Sequence
from datetime import UTC, datetime
from shlex import quote

from petcd.api.doctor.copies import Copies
from petcd.api.doctor.findings import Found, Options, names
from petcd.api.doctor.recovery import Recovery
from petcd.api.doctor.steps import (
    CONFIG_FILE,
    EDIT,
    LOG,
    RESTART,
    START,
    STOP,
    Fallback,
    backup_words,
    on,
    set_join,
    setting,
)
from petcd.api.doctor.survey import HEALTHY, Survey, Surveyed, has_room_for_copy
from petcd.base.reasons import REMOVED, REPLACE, WAITS_FOR_VOLUME
from petcd.wire.doctor import Step

_KERNEL_LOG = "journalctl -k -p warning -n 30 --no-pager"
_ANY_YAML = '"${ETCD_CONFIG_FILE:?}"'
_SLOW_ETCDCTL = "ETCDCTL_COMMAND_TIMEOUT=5m etcdctl"
_AT_INIT = "  # where you ran petcd init; then run the printed commands"
REPAIRS_FILE = "member/repairs"


def _df(each: Surveyed, flag: str = "data-dir") -> str:
    return f"df -h {quote(path) if (path := each.settings.get(flag)) else ''}".rstrip()


def _edit(each: Surveyed) -> str:
    return EDIT + (setting(each, "config-file") if "config-file" in each.settings else CONFIG_FILE)


def _remount(members: Sequence[Surveyed]) -> list[Step]:
    return on(members, STOP, "mount -a") + on(members, START)


_ON_EACH_HOST: dict[str, Callable[[Surveyed, Found], Sequence[str]]] = {
    **dict.fromkeys(
        ("member_data_displaced", "member_disk_full", "member_disk_failed"),
        lambda m, _: [LOG, _df(m), START],
    ),
    **dict.fromkeys(("member_exited", "member_not_started"), lambda m, _: [LOG, START]),
    **dict.fromkeys(
        ("member_data_outdated", "quota_lowered", "disk_outgrown"), lambda m, _: [_df(m)]
    ),
    "disk_too_small": lambda m, _: [
        _df(m, flag) for flag in ("data-dir", "wal-dir", "backup-dir") if flag in m.settings
    ],
    **dict.fromkeys(
        ("slow_disk", "slow_syncs", "disk_corruption"), lambda m, _: [_KERNEL_LOG, _df(m)]
    ),
    **dict.fromkeys(
        ("backup_key_mismatch", "security_setting_invalid", "setting_ignored"),
        lambda m, _: [_edit(m), RESTART],
    ),
    **dict.fromkeys(
        ("backup_unavailable", "backup_failing"),
        lambda m, _: [f"ls -ld {setting(m, 'backup-dir')}", _df(m, "backup-dir")],
    ),
    "member_restarting": lambda m, _: [LOG, _KERNEL_LOG, "systemctl cat etcd", START],
    "member_tls_failed": lambda m, _: [LOG, "ss -ltnp", *_list(m, "cert-file")],
    "member_repaired": lambda m, _: [_KERNEL_LOG, f"rm -f {setting(m, 'data-dir')}/{REPAIRS_FILE}"],
    "peer_tls_failed": lambda m, _: [LOG, *_repair_peer_tls(m)],
    "peer_url_unreachable": lambda m, _: ["ss -ltnp", _edit(m), RESTART],
    **dict.fromkeys(("link_drops_packets", "link_unstable"), lambda m, _: ["ip -s link"]),
    "slow_process": lambda m, _: ["top -b -n 1 | head -n 20", "systemctl cat etcd"],
    "clock_drift": lambda m, _: ["date -u"],
    "file_unusable": lambda m, f: [f"ls -ld {quote(p)}" if (p := f.params.get("path")) else LOG],
    "disk_nearly_full": lambda m, f: [_df(m, f.params["use"] + "-dir")],
    **dict.fromkeys(
        ("backup_disk_nearly_full", "backup_disk_filling", "backup_shortened"),
        lambda m, _: [_df(m, "backup-dir")],
    ),
    "data_set_aside": lambda m, _: [
        f"du -sh {setting(m, 'data-dir')}/{quote(path)}" for path in m.disks.set_aside
    ],
    "member_name_duplicate": lambda m, _: [_edit(m)],
    "member_ids_collide": lambda m, _: ["petcd version"],
    "version_skew": lambda m, _: ["etcd --version"],
    **dict.fromkeys(
        ("backup_missing", "peer_auth_disabled", "client_tls_disabled", "peer_tls_disabled"),
        lambda m, _: [_edit(m)],
    ),
}


def _list(each: Surveyed, flag: str) -> list[str]:
    return [f"ls -l {quote(path)}"] if (path := each.settings.get(flag)) else []


def _repair_peer_tls(each: Surveyed) -> list[str]:
    """A member reloads its certificates by itself, but its listen URLs only at a restart."""
    urls = each.settings.get("listen-peer-urls", "").split(",")
    is_plain = all(url.startswith("http:") for url in urls)
    if is_plain and any(url.startswith("https:") for url in each.member.peerURLs):
        return [f"{_edit(each)}  # use https:// in listen-peer-urls", RESTART]
    return _list(each, "peer-cert-file")


class Adviser:
    """Gives the commands for the findings of one survey."""

    def __init__(self, survey: Survey, options: Options) -> None:
        self._survey, self._options, self._copies = survey, options, Copies(survey)
        self._stamp = f"{datetime.fromtimestamp(options.now_s, UTC):%Y%m%dT%H%M%SZ}"

    def commands(self, found: Found) -> list[Step]:
        """Return the next steps, which are safe whatever the cause turns out to be."""
        about, copies = found.about or self._survey.members, self._copies
        pair = dict(self._options.variables).get("ETCDCTL_CERT")
        if found.code == "member_tls_failed" and about[0].rejects_client and pair:
            dates = Step(command=f"openssl x509 -noout -issuer -dates -in {quote(pair)}")
            return [dates, *on(about, LOG, *_list(about[0], "trusted-ca-file"))]
        if found.code in _ON_EACH_HOST:
            return [step for m in about for step in on([m], *_ON_EACH_HOST[found.code](m, found))]
        match found.code:
            case "member_unreachable" | "cluster_unreachable":
                return [step for each in about for step in self._revive(each)]
            case "settings_differ":
                return on(about[:1], _edit(about[0]), RESTART)  # One restart at a time.
            case "quorum_lost":
                return self._start_unlisted() or on(about, LOG)
            case "member_data_missing" if WAITS_FOR_VOLUME in about[0].state.reason:
                return on(about, "mount -a")  # A restart would begin the wait again.
            case "member_data_missing":
                is_idle = about[0].facts or self._survey.is_stopped(about[0])
                return _remount(about) if is_idle else self._revive(about[0])
            case "other_history" | "backup_other_history":
                saved = self._snapshots(about)
                return _remount(copies.empty) or saved + on(copies.unread if saved else about, LOG)
            case "member_without_leader" | "link_broken" | "member_cannot_copy" | "slow_network":
                peers = about[1:] or [m for m in self._survey.members if m is not about[0]]
                urls = [url for peer in peers for url in peer.member.peerURLs]
                return on(about[:1], LOG, *(_probe(about[0], url) for url in urls))
            case "certificate_expired" | "certificate_expiring":
                shown = _list(about[0], use := found.params["use"].removeprefix("--"))
                renew = f"petcd init {'--new-ca' if 'trusted' in use else '--renew'}{_AT_INIT}"
                is_init = about[0].settings.get("peer-trusted-ca-file", "").endswith("/peer-ca.pem")
                return on(about, *shown or [LOG]) + [Step(command=renew)] * is_init
            case "backup_not_restorable" | "backup_verification_failed":
                verify = on(about[:1], f"petcd backup verify {backup_words(about[0])}")
                return self._snapshots(about)[:1] + verify
            case "hash_mismatch" | "alarm_corrupt" | "different_clusters":
                return self._snapshots(self._survey.members) or on(about, LOG)
            case "quota_nearly_full":
                return self._call(about[0], "petcd usage")
            case "alarm_nospace":
                # The alarm may name a member that is down, or a learner, which rejects the calls.
                at = self._serving_voter() or about[0]
                disks = on(found.about[:1], _df(about[0]))
                fits = all(has_room_for_copy(facts) for _, facts in self._survey.responding)
                steps = self._clear_nospace(at, defragments=fits)
                return self._call(at, "petcd usage") + disks + steps
            case "auth_disabled":
                return self._call(about[0], "etcdctl user add root", "etcdctl auth enable")
            case "no_failure_tolerance" if found.is_setup:
                if self.fallback(found).steps:  # Enough learners can be promoted.
                    return self._call(self._survey.voters[0], "etcdctl member list")
                join = set_join(
                    self._survey, _ANY_YAML if "config-file" in about[0].settings else ""
                )
                return [Step(host="a new member", command=c) for c in (join, START)]
        return on(about, LOG)

    def fallback(self, found: Found) -> Fallback:
        """Return the steps for the case that `commands` cannot help."""
        about, copies = found.about, self._copies
        recovery = Recovery(self._survey, copies, self._stamp)
        match found.code:
            case "member_unreachable" | "client_url_wrong" if about[0].relayed or about[0].facts:
                if self._may_restart(each := about[0]):
                    steps = on([each], _edit(each), RESTART)
                    return Fallback(f"If the client URLs of {each.name} are wrong", steps)
            case "member_unreachable" | "member_restarting" if not about[0].facts:
                return recovery.without_data_of(about[0], is_guess=True)
            case code if code.startswith(("member_data_", "member_disk_failed")):
                return recovery.without_data_of(about[0], is_guess=False)
            case "other_history" | "backup_other_history":
                return recovery.choose_history()
            case "hash_mismatch" if copies.is_best_served:
                if len(self._survey.voters) - len(about) >= self._survey.quorum:
                    return recovery.replace(about)
            case "member_not_started" if copies.is_best_served:
                remove = f"etcdctl member remove {about[0].member.ID:x}"
                steps = self._call(self._survey.leader or about[0], remove)
                return Fallback("If the member was added by mistake", steps)
            case "backup_not_restorable" | "backup_verification_failed" if copies.is_best_served:
                return self._restart_backup(about[0])
            case "alarm_nospace" | "quota_nearly_full" if at := self._serving_voter():
                return self._compact(at)
            case "no_failure_tolerance" if found.is_setup:
                healthy = [m for m in self._survey.members if self._survey.health(m) == HEALTHY]
                voters = self._survey.voters
                learners = [m for m in healthy if m not in voters][: 3 - len(voters)]
                lines = [f"etcdctl member promote {m.member.ID:x}" for m in learners]
                if len(healthy) >= 3:
                    steps = self._call(voters[0], *lines)
                    return Fallback(f"If {names(learners)} should vote", steps)
            case "member_tls_failed" if "expired" in about[0].error:
                condition = "If the clocks are right, and petcd init has issued the certificate"
                return Fallback(condition, [Step(command=f"petcd init --renew --all{_AT_INIT}")])
            case "member_failing" if self._may_restart(about[0]):
                return Fallback("If the log shows no cause", on(about, RESTART))
            case "member_exited" if REMOVED in found.problem or REPLACE in found.problem:
                if copies.is_best_served and self._survey.is_down(about[0]):
                    return recovery.replace(about)
            case "member_exited" | "file_unusable" if self._survey.is_installed:
                condition = f"If the files or the data volume of {about[0].name} are lost or new"
                command = (
                    f"petcd init --commands  # where you ran petcd init; run {about[0].name}'s line"
                )
                return Fallback(condition, [Step(command=command)])
        return Fallback()

    def _may_restart(self, each: Surveyed) -> bool:
        survey = self._survey
        others = survey.count_voters(HEALTHY) - (survey.health(each) == HEALTHY)
        return others >= survey.quorum and not survey.broken_links

    def _compact(self, at: Surveyed) -> Fallback:
        """Discard the key history, which no other command frees.

        The command looks the revision up itself, to include the keys deleted since this survey.
        """
        (status,) = self._call(at, "etcdctl endpoint status -w fields")
        revision = f"$({status.command} | awk '/^\"Revision\"/ {{print $3}}')"
        compaction = f'compaction --physical "{revision}"  # continue if it is already compacted'
        steps = self._call(at, f"{_SLOW_ETCDCTL} {compaction}") + self._clear_nospace(at)
        return Fallback("If no client needs the key history, and unwanted keys are deleted", steps)

    def _serving_voter(self) -> Surveyed | None:
        voters = (m for m in self._survey.members if m.status and not m.member.isLearner)
        return self._survey.leader or next(voters, None)

    def _clear_nospace(self, at: Surveyed, *, defragments: bool = True) -> list[Step]:
        """Defragment, which only etcd, older releases and a full disk need, and disarm.

        `alarm disarm` clears every alarm, so a CORRUPT alarm must be resolved first.
        """
        alarms = str([m.status.errors for m in self._survey.members if m.status])
        disarm = ["etcdctl alarm disarm"] * ("NOSPACE" in alarms and "CORRUPT" not in alarms)
        return self._call(at, *[f"{_SLOW_ETCDCTL} defrag --cluster"] * defragments, *disarm)

    def _call(self, at: Surveyed, *commands: str) -> list[Step]:
        """Pass the settings as variables, because a flag fails if its variable is also set."""
        is_on_host = self._survey.is_installed and not self._options.variables
        url = at.url if at.url_error and not is_on_host else at.client_url
        variables = (("ETCDCTL_ENDPOINTS", url), *self._options.variables)
        prefix = "".join(f"{name}={quote(value)} " for name, value in variables if value)
        if is_on_host:
            return on([at], *(f". /etc/etcd/etcdctl.env && {prefix}{each}" for each in commands))
        return [Step(command=prefix + command) for command in commands]

    def _snapshots(self, members: Sequence[Surveyed]) -> list[Step]:
        return [
            step
            for m in members
            if m.status and not m.member.isLearner
            for step in self._call(m, f"etcdctl snapshot save {m.member.ID:x}-{self._stamp}.db")
        ]

    def _revive(self, each: Surveyed) -> list[Step]:
        if not self._survey.is_down(each):
            return self._call(each, "etcdctl endpoint health") + on([each], LOG, "ss -ltnp")
        if not each.is_silent:
            return on([each], LOG, START)
        if self._survey.has_quorum:
            return on([each], LOG, RESTART)
        # The member may only be cut off from here, and would not serve again without a quorum.
        return on([each], LOG, START, "systemctl kill --signal=CONT etcd")

    def _start_unlisted(self) -> list[Step]:
        members = self._survey.members
        known = {peer.ID for each in members for peer in each.state.peers}
        missing = sorted(known - {each.member.ID for each in members})
        return [Step(host=f"{member_id:x}", command=START) for member_id in missing]

    def _restart_backup(self, each: Surveyed) -> Fallback:
        """Rename the foreign timelines, or else the member's own, to start a new backup."""
        own, directory = self._copies.own_backup(each), setting(each, "backup-dir")
        found = [one for one in self._copies.backups if one.holder is each]
        foreign = [one for one in found if one is not own]
        moved = {one.history.label.partition("@")[0] for one in foreign or found}
        moves = [
            f"mv {directory}/{quote(name)} {directory}/{quote(f'{name}.old-{self._stamp}')}"
            for name in sorted(moved)
        ]
        ends = ", ".join(f"{one.history.label}: {one.history.revision}" for one in found)
        condition = f"If the running cluster has the right data (last revisions: {ends})"
        return Fallback(condition, on([each], *moves)) if moves else Fallback()


def _probe(each: Surveyed, url: str) -> str:
    """Return a request from a member's host to a peer URL, with the member's certificate."""
    flags = {"cacert": "peer-trusted-ca-file", "cert": "peer-cert-file", "key": "peer-key-file"}
    tls = "".join(
        f" --{name} {setting(each, f)}" for name, f in flags.items() if f in each.settings
    )
    tls = " --insecure" if "peer-auto-tls" in each.settings else tls
    return f"curl -sS --max-time 3{tls} --url {quote(url + '/version')}"
