"""The fallbacks that replace a member's data or rebuild the cluster. No I/O.

Invariants:

* A member's data is replaced only from the most recent copy that is known (`copies`). If that copy
  is in doubt, there is no fallback.
* An exit notice may be stale or forged, so it never replaces a check or a condition.
"""

from collections.abc import Sequence
from shlex import quote

from petcd.doctor.copies import Backup
from petcd.doctor.findings import names
from petcd.doctor.rebuilding import Rebuild, choose_rebuild
from petcd.doctor.situation import Situation
from petcd.doctor.steps import (
    START,
    STOP,
    Command,
    Fallback,
    Step,
    backup_words,
    edit_file,
    flags_of,
    on,
    set_join,
    setting,
)
from petcd.doctor.survey import Surveyed

_SET_ASIDE = "etcdutl set-aside"
_RECOVER_FLAGS = (
    *("data-dir", "wal-dir", "backup-dir", "backup-key-file"),
    *("peer-cert-file", "peer-key-file", "peer-trusted-ca-file"),
)


class Recovery:
    """Plans the recovery for one survey."""

    def __init__(self, situation: Situation) -> None:
        self._survey = situation.survey
        self._copies = situation.copies
        self._stamp = situation.stamp

    def without_data_of(self, member: Surveyed, *, is_guess: bool) -> Fallback:
        """Return the steps for the case that a member's data is lost."""
        if member.facts is None and not self._survey.is_down(member):
            return Fallback()
        if not self._copies.is_best_served:
            return self._rebuild()
        # A member that has never run in this cluster may hold another history.
        is_known = member.facts is None and self._survey.has_started(member)
        return self.replace([member], is_guess=is_guess) if is_known else Fallback()

    def _offline(self, command: str, member: Surveyed) -> str:
        """Add a member's directories to a command, which finds those of an installed member."""
        if self._survey.is_installed:
            return command
        if known := flags_of(member, "data-dir", "wal-dir"):
            return command + known
        return f'{command} --data-dir={setting(member, "data-dir")} --wal-dir="$ETCD_WAL_DIR"'

    def _rejoin(self, member: Surveyed) -> list[Step]:
        return on([member], *self._configure_join(member), self._offline(_SET_ASIDE, member), START)

    def _configure_join(self, member: Surveyed) -> list[Command]:
        """Return the edits that a member needs before it can join without data."""
        flags = self._flags_of(member)
        yaml = setting(member, "config-file") if "config-file" in flags else ""
        edit = edit_file(yaml)
        edits = []
        if "join" not in flags:
            edits.append(set_join(self._survey, yaml))
        if yaml and "trusted-ca-file" in flags and flags.isdisjoint(("join", "join-cert-file")):
            files = "join-cert-file and join-key-file to the root client certificate"
            edits.append(edit.noted(f"set {files}, unless cert-file is valid for clients"))
        elif self._survey.has_auth and flags.isdisjoint(("join-user", "join-cert-file")):
            keys = "join-user: root and join-password-file"
            variables = "ETCD_JOIN_USER=root and ETCD_JOIN_PASSWORD_FILE"
            edits.append(edit.noted(f"set {keys if yaml else variables}"))
        if "discovery" in flags:
            edits.append(edit.noted("remove the discovery settings"))
        return edits

    def _flags_of(self, member: Surveyed) -> set[str]:
        flags = set(member.settings)
        if not flags:  # A member that does not respond probably has the same flags as the others.
            flags = {flag for other in self._survey.members for flag in other.settings}
        return flags

    def replace(self, members: Sequence[Surveyed], *, is_guess: bool = False) -> Fallback:
        """With `is_guess`, no member has reported a fault of the data, so a command checks it."""
        if not all(each.settings for each, _ in self._survey.responding):
            return Fallback()  # etcd members lack these commands.
        steps = []
        for each in members:
            steps += self._confirm_loss(each) if is_guess else on([each], STOP)
            steps += self._rejoin(each)
        state = "lost" if is_guess else "lost or unwanted"
        return Fallback(f"If the data of {names(members)} is {state}", steps)

    def _confirm_loss(self, member: Surveyed) -> list[Step]:
        """A member with intact data is started again: it may have returned since the survey."""
        verify = self._offline("etcdutl verify --expect-lost", member)
        if self._survey.is_installed:
            return on([member], STOP, f"{verify}  # if this fails, start etcd again and stop here")
        return on(
            [member], STOP, f"{verify} || {{ {START.text}; false; }}  # if this fails, stop here"
        )

    def choose_history(self) -> Fallback:
        """Return the steps that leave only one history."""
        copies = self._copies
        rivals = copies.rivals + copies.unread
        if copies.is_best_served:
            return self.replace(rivals)
        # A member that has never run in the serving cluster may have the only real data.
        have_run = all(map(self._survey.has_started, rivals))
        if copies.is_best_led and have_run and all(map(self._survey.is_stopped, copies.unread)):
            condition = f"If you have compared the histories, and give up that of {names(rivals)}"
            steps = self.replace(rivals).steps
            return Fallback(condition, steps) if steps else Fallback()
        return self._rebuild()

    def _rebuild(self) -> Fallback:
        """Make a new cluster from the most recent copy."""
        rebuild = choose_rebuild(self._survey, self._copies)
        if rebuild is None:
            return Fallback()
        return Fallback(
            self._rebuild_condition(rebuild), self._rebuild_steps(rebuild), rebuilds_cluster=True
        )

    def _rebuild_steps(self, rebuild: Rebuild) -> list[Step]:
        survey, first = self._survey, rebuild.first
        stopped = [each for each in survey.members if survey.is_stopped(each) and each is not first]
        # A silent member may be serving behind a partition, so no step touches it.
        members = [each for each in survey.members if each.facts or each in (first, *stopped)]
        steps = []
        for each in stopped:
            steps += self._confirm_loss(each)
        steps += on([each for each in members if each not in (*rebuild.witnesses, *stopped)], STOP)
        steps += self._create_first_member(rebuild)
        steps += on(rebuild.witnesses, STOP)
        steps += on([first], START)
        for each in members:
            if each is not first:
                steps += self._rejoin(each)
        return steps

    def _create_first_member(self, rebuild: Rebuild) -> list[Step]:
        if rebuild.backup:
            return self._restore(rebuild.backup)
        return on([rebuild.first], self._recover(rebuild.first))

    def _rebuild_condition(self, rebuild: Rebuild) -> str:
        """Name every copy that the operator gives up."""
        copies = self._copies
        source = "the backup" if rebuild.backup else rebuild.first.name
        condition = f"If no disk with more recent data than {source} can return"
        others = [each for each in self._survey.members if each is not rebuild.first]
        if unknown := [each for each in others if each.facts is None]:
            condition += f", and the data of {names(unknown)} is destroyed, not only unreachable"
        discarded = copies.holders if copies.foreign_backup else copies.rivals
        if written := [each for each in discarded if each not in copies.empty]:
            condition += f", and you give up all writes that {names(written)} accepted"
        return condition

    def _recover(self, member: Surveyed) -> str:
        copies = self._copies
        flags = flags_of(member, *_RECOVER_FLAGS) or f" --data-dir={setting(member, 'data-dir')}"
        if "peer-auto-tls" in member.settings:
            flags += " --peer-auto-tls"
        backup = copies.own_backup(member) or copies.foreign_backup
        timeline = f" --timeline={quote(backup.history.label)}" if backup else ""
        if self._survey.is_installed:
            return "petcd recover" + timeline
        return f"env -u ETCD_CONFIG_FILE petcd recover{flags}{timeline}"  # The file would conflict.

    def _restore(self, backup: Backup) -> list[Step]:
        each, timeline = backup.holder, f"--timeline={quote(backup.history.label)}"
        if self._survey.is_installed:
            return on([each], _SET_ASIDE, f"petcd backup restore {timeline}")
        name, url = setting(each, "name"), setting(each, "initial-advertise-peer-urls")
        restore = (
            f"petcd backup restore {backup_words(each)} {timeline}"
            + flags_of(each, "name", "data-dir", "wal-dir", "initial-advertise-peer-urls")
            + f" --initial-cluster={name}={url} --initial-cluster-token=restored-{self._stamp}"
        )
        paths = [setting(each, flag) for flag in ("data-dir", "wal-dir") if flag in each.settings]
        chown = f"chown -R --reference={setting(each, 'data-dir')} {' '.join(paths)}"
        return on([each], self._offline(_SET_ASIDE, each), restore, chown)
