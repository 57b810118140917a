"""Keeps `petcd apply` from setting data aside that has writes which the cluster lacks.

Every survey compares the data of each host that is not part of the serving cluster, by the rule in
`lineage`. Data of another history can still grow, so it is compared again once its member is
stopped. Only --discard-writes exempts a host. The functions raise ToolError.
"""

import shlex
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass

from petcd.tools import ToolError
from petcd.tools.apply import lineage
from petcd.tools.apply import recovery_commands as commands
from petcd.tools.apply.ordering import Listed, Target
from petcd.tools.apply.site import Site, for_each
from petcd.tools.cluster_files.production import SHELL_FILE
from petcd.tools.recover.copies import Copies

_READS_MAX, _READ_PAUSE_S = 4, 3.0
"""A member cannot be read while it starts or exits, as a removed one does after a boot."""


@dataclass(frozen=True, slots=True)
class OldData:
    """The targets whose data is of another history than `timeline`, and may be set aside."""

    timeline: str = ""
    foreign: frozenset[Target] = frozenset()

    def stop_and_check(self, site: Site, target: Target, report: Callable[[str], None]) -> None:
        """Refuse if the member has received a write since the survey."""
        if target in self.foreign and not site.is_given_up(target):
            commands.stop(site.login(target), report)
            check(site, self.timeline, {target: _read(site, target)})


def survey(site: Site, listed: tuple[Listed, ...]) -> OldData:
    """Compare the hosts' data with the serving cluster, or else with an unfinished recovery."""
    recoveries = site.description.recoveries
    suspects = [target for target in site.statuses if _is_suspect(site, target, listed)]
    if not listed and not site.is_recovering:
        return OldData()  # Without a cluster, only a recovery sets data aside, and checks it.
    is_pending = site.is_recovering and bool(recoveries) and not recoveries[-1]["child"]
    if not suspects and not is_pending:
        return OldData()
    found = for_each(lambda target: _read(site, target), suspects)
    if not listed:
        timeline = recoveries[-1]["child"] if recoveries else ""
    else:
        reference = _read(site, site.serving()[0])
        if not (cluster := reference.log):
            raise ToolError(
                f"cannot read the timeline of {site.serving()[0].name}: "
                f"{reference.log_problem or 'it has no data'}; run the same command again"
            )
        timeline = cluster.timeline
        if is_pending and recoveries[-1]["parent"] != timeline:
            recoveries[-1]["child"] = timeline
        for target, copies in list(found.items()):
            log = copies.log
            # A corrupt member of the cluster must remain replaceable.
            if lineage.is_same_history(log, cluster) if log else _is_listed(target, listed):
                del found[target]
    check(site, timeline, found)
    return OldData(timeline, frozenset(found))


def check(site: Site, timeline: str, found: Mapping[Target, Copies]) -> None:
    """Refuse if data of another history has writes that `timeline` lacks."""
    problems = {}
    for target, copies in found.items():
        text = ""
        if copies.log_problem:
            text = f"has unreadable data, which the cluster may lack: {copies.log_problem}"
        elif copies.log:
            text = lineage.missing_writes(copies.log, timeline, site.description.recoveries)
        if text and not site.is_given_up(target):
            problems[target] = text
    if problems:
        raise ToolError(_refusal(site, problems))


def _is_suspect(site: Site, target: Target, listed: tuple[Listed, ...]) -> bool:
    """A stopped member of the cluster is read only during a recovery: the read locks its data."""
    status = site.statuses[target]
    if not (status.has_data and site.is_installed(target, status)):
        return False
    if target in site.retired:
        return True
    if not listed or status.is_serving:
        return False
    return not _is_listed(target, listed) or (site.is_recovering and not status.is_running)


def _is_listed(target: Target, listed: tuple[Listed, ...]) -> bool:
    return any(
        target.peer_url in entry.peer_urls and entry.name in ("", target.name) for entry in listed
    )


def _read(site: Site, target: Target) -> Copies:
    try:
        for _ in range(_READS_MAX - 1):
            if not (copies := commands.copies(site.login(target), None, "")).log_problem:
                return copies
            time.sleep(_READ_PAUSE_S)
        return commands.copies(site.login(target), None, "")
    except ToolError as error:
        return Copies(log_problem=str(error))


def _refusal(site: Site, problems: Mapping[Target, str]) -> str:
    lines = [f"{target.name} ({target.host}) {text}." for target, text in problems.items()]
    if serving := [target for target in problems if site.statuses[target].is_serving]:
        names = ", ".join(target.name for target in serving)
        lines.append(f"A second cluster serves clients with a quorum: {names}.")
    lines.append("That data was not set aside. To compare it with the cluster, and load its keys:")
    lines.append(f"  . {shlex.quote(site.folder.at(SHELL_FILE))}")
    for target in problems:
        lines.append(f"  {_on_host(site, target, 'systemctl stop etcd')}")
    for target in problems:
        lines += _rescue_lines(site, target)
    hosts = ",".join(target.host for target in problems)
    lines.append(
        "The load adds the missing keys, also those that the cluster has deleted. Repeat any other "
        f"change by hand. Then run this command again with --discard-writes {hosts}."
    )
    if serving and not site.serving():
        lines.append(
            "The recovered cluster does not serve clients, so the load must follow that command. "
            "To keep the second cluster instead, leave it running, undo the retirement with "
            f"`petcd init --rebuild {serving[0].host}`, and run `petcd apply`."
        )
    return "\n".join(lines)


def _rescue_lines(site: Site, target: Target) -> list[str]:
    file, settings = f"{target.name}.db", site.settings(target)
    words = ["etcdutl", "snapshot", "save", f"/root/{file}"]
    words.append(f"--data-dir={settings.get('data-dir') or f'/var/lib/etcd/{target.name}.etcd'}")
    if wal_dir := settings.get("wal-dir"):
        words.append(f"--wal-dir={wal_dir}")
    return [
        f"  {_on_host(site, target, shlex.join(words))}",
        f"  (umask 077; {_on_host(site, target, f'cat /root/{file}')} >{file})",
        f'  petcd diff {file} "$ETCDCTL_ENDPOINTS"',
        f"  petcd load --existing=keep {file}",
    ]


def _on_host(site: Site, target: Target, command: str) -> str:
    login = site.login(target)
    user = ["-l", login.user] if login.user and "@" not in login.address else []
    return shlex.join(["ssh", "-n", *user, login.destination, login.as_typed(command)])
