"""The checks of all hosts that precede the first change. The methods raise ToolError.

They need no petcd on a host, and leave nothing behind. `petcd install --dry-run` checks a member's
files, and `packages` the installation of the package.

A new member must pass every check. A fault of a running cluster refuses only the steps that it
endangers, because the rollout may be an urgent renewal, or the repair.
"""

import contextlib
import datetime
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from itertools import permutations
from urllib.parse import urlsplit

from cryptography import x509

from petcd.base.go_text.units import format_size
from petcd.tools import ToolError
from petcd.tools.apply.ordering import Program, State, Target
from petcd.tools.apply.scripts import script
from petcd.tools.apply.site import Site, for_each
from petcd.tools.apply.ssh import Login
from petcd.tools.cluster_files.authority import certificates_in
from petcd.tools.cluster_files.installed import member_from

_CLOCK_OFFSET_S_MAX = 60.0
"""Far above the error of any time service. Backups, tokens and v2 keys use the members' clocks."""
_EMPTY_MEMBER_BYTES = 256 << 20
"""The first WAL segments and the reserve, without which a member does not start."""
_MIGRATION = (
    'petcd apply does not replace etcd: follow the guide "Migrate from etcd" '
    "(docs/operating/migration.md), beginning with `petcd migrate check`, or use other hosts"
)

Links = dict[Target, set[str]]
"""For each member, the peer URLs that its host cannot connect to."""


@dataclass(frozen=True, slots=True)
class Facts:
    """What `scripts/inspect.sh` reports.

    The host's clock is ahead of this machine's by `offset_s_min` to `offset_s_max`.
    """

    offset_s_min: float = 0
    offset_s_max: float = 0
    has_systemd: bool = True
    runs_etcd: bool = False
    foreign_unit: str = ""
    has_data: bool = False
    free_bytes: int | None = None
    lacks_backup_parent: bool = False
    may_have_backup: bool = False


def inspect(login: Login, data_dir: str, backup_dir: str, other_backup_dir: str) -> Facts:
    """Read a host that may have no petcd."""
    paths = {"data_dir": data_dir, "backup_dir": backup_dir, "other_backup_dir": other_backup_dir}
    began_s = time.time()
    output = login.run(script("inspect", **paths), timeout_s=120)
    values = dict(line.partition("=")[::2] for line in output.splitlines())
    return Facts(
        offset_s_min=int(values["time"]) - time.time(),
        offset_s_max=int(values["time"]) + 1 - began_s,
        has_systemd="has_systemd" in values,
        runs_etcd="runs_etcd" in values,
        foreign_unit=values.get("foreign_unit", ""),
        has_data="has_data" in values,
        free_bytes=int(values["free_kib"]) << 10 if values.get("free_kib") else None,
        lacks_backup_parent="lacks_backup_parent" in values,
        may_have_backup="may_have_backup" in values,
    )


def failed_connections(login: Login, urls: Iterable[str]) -> dict[str, str]:
    """Return the reason for each URL to whose port the host cannot connect."""
    by_address = {urlsplit(url).netloc: url for url in urls}
    output = login.run(script("connect", addresses=" ".join(by_address)), timeout_s=120)
    lines = (line.partition(" ") for line in output.splitlines())
    return {by_address[address]: reason for address, _, reason in lines}


def listening(login: Login, urls: Iterable[str]) -> contextlib.AbstractContextManager[str]:
    """Listen at `urls` on a host, unless the member's unit is active or about to start.

    Yields `listening`, `running`, or the reason for the failure.
    """
    addresses = [urlsplit(url).netloc for url in urls if url.startswith("http")]
    return login.session(script("listen", addresses=" ".join(dict.fromkeys(addresses))))


class Preflight:
    """The reachable members' hosts. The constructor checks what needs no survey."""

    def __init__(self, site: Site, report: Callable[[str], None], backup_dir: str = "") -> None:
        """`backup_dir` is a directory on the hosts that may have a copy of the backup."""
        self._site, self._report, self._other_backup_dir = site, report, backup_dir
        self.facts: dict[Target, Facts] = {}
        self._check_hosts(site.reachable())

    def _check_hosts(self, members: Sequence[Target]) -> None:
        self.facts |= for_each(self._inspect, members)
        _refuse(problem for member in members for problem in self._host_problems(member))

    def _inspect(self, member: Target) -> Facts:
        config = self._site.configs[member]
        backup_dir = config.backup.directory if config.backup else ""
        data_dir = member_from(config).data_dir
        return inspect(self._site.login(member), data_dir, backup_dir, self._other_backup_dir)

    def _host_problems(self, member: Target) -> Iterable[str]:
        facts = self.facts[member]
        if not facts.has_systemd:
            yield f"{member.host} does not run systemd, which petcd apply needs"
        if facts.runs_etcd:
            yield f"{member.host} runs etcd as etcd.service; {_MIGRATION}"
        elif facts.foreign_unit:
            yield (
                f"{member.host} has a stopped etcd with the unit {facts.foreign_unit}. If its data "
                f"is not needed, remove that etcd and its unit. Otherwise, {_MIGRATION}"
            )
        if not _accepts_certificate(facts, self._site.files(member)["peer.pem"]):
            yield (
                f"the clock of {member.host} is {_describe_offset(facts)} this machine's, so the "
                "certificates are not valid there; correct the clock that is wrong"
            )

    def check(self, states: Sequence[State]) -> Links:
        """Check the hosts before a rollout that has steps. Return the broken links."""
        members = {state.target: state for state in states if state.target in self.facts}
        new = [member for member, state in members.items() if not state.is_installed]
        _refuse([*self._clock_problems(new), *self._disk_problems(new)])
        with contextlib.ExitStack() as listeners:
            not_serving = [member for member, state in members.items() if not state.is_serving]
            answers = for_each(lambda member: self._listen(member, listeners), not_serving)
            _refuse(self._port_problems(answers, members))
            # The unit may be etcd's, and may have started after the first inspection.
            self._check_hosts([member for member in new if answers[member] == "running"])
            idle = [member for member, answer in answers.items() if answer == "listening"]
            failures = self._connect(members, idle)
        return self._broken_links(failures, new)

    def check_empty(self) -> None:
        """Refuse a new cluster if a host has data. A host without petcd cannot report that."""
        _refuse(
            f"{member.host} has a member's data in {self._site.configs[member].data_dir}; for a "
            "new cluster, move that data away"
            for member, facts in self.facts.items()
            if facts.has_data
        )

    def _clock_problems(self, new: Sequence[Target]) -> Iterable[str]:
        for ahead, behind in permutations(self.facts, 2):
            offset_s = self.facts[ahead].offset_s_min - self.facts[behind].offset_s_max
            if offset_s > _CLOCK_OFFSET_S_MAX:
                text = (
                    f"the clock of {ahead.host} is {offset_s:.0f} seconds ahead of the clock of "
                    f"{behind.host}; synchronize the clocks"
                )
                if ahead in new or behind in new:
                    yield text
                else:
                    self._report(text)

    def _disk_problems(self, new: Sequence[Target]) -> Iterable[str]:
        statuses = self._site.statuses
        needed = _EMPTY_MEMBER_BYTES + max(status.database_bytes for status in statuses.values())
        for member in new:
            facts, config = self.facts[member], self._site.configs[member]
            is_short = facts.free_bytes is not None and facts.free_bytes < needed
            if is_short and not statuses[member].has_data:
                yield (
                    f"{member.host} has {format_size(facts.free_bytes or 0)} free for "
                    f"{config.data_dir}, but {member.name} needs at least {format_size(needed)}"
                )
            has_petcd = statuses[member].program is Program.CURRENT  # It then checks the directory.
            if config.backup and facts.lacks_backup_parent and not has_petcd:
                yield (
                    f"{member.host} lacks the parent of the backup directory "
                    f"{config.backup.directory}; mount or create it first"
                )

    def _listen(self, member: Target, listeners: contextlib.ExitStack) -> str:
        config = self._site.configs[member]
        urls = (*config.listen_peer_urls, *config.listen_client_urls, *config.listen_metrics_urls)
        return listeners.enter_context(listening(self._site.login(member), urls))

    def _port_problems(
        self, answers: Mapping[Target, str], members: Mapping[Target, State]
    ) -> Iterable[str]:
        for member, answer in answers.items():
            if answer not in ("listening", "running"):
                is_etcd = "; etcd (process" in answer and not members[member].is_installed
                advice = _MIGRATION if is_etcd else "free the port, or correct the member's address"
                yield f"{member.name} could not listen on {member.host}: {answer}; {advice}"

    def _connect(
        self, members: Mapping[Target, State], idle: Sequence[Target]
    ) -> list[tuple[Target, Target, str, str]]:
        """Return the source, the destination, the URL and the reason of each failed connection."""
        owners: dict[str, Target] = {}
        for member in members:
            owners[member.peer_url] = member
            owners[self._site.configs[member].advertise_client_urls[0]] = member
        failed = for_each(
            lambda source: failed_connections(self._site.login(source), owners), members
        )
        # A member that runs, but does not serve, may not have opened its ports yet.
        starting = {m for m, state in members.items() if m not in idle and not state.is_serving}
        closed = {
            url for url, owner in owners.items() if owner in starting and url in failed[owner]
        }
        return [
            (source, owners[url], url, reason)
            for source, reasons in failed.items()
            for url, reason in sorted(reasons.items())
            if url not in closed
        ]

    def _broken_links(
        self, failures: Sequence[tuple[Target, Target, str, str]], new: Sequence[Target]
    ) -> Links:
        links: Links = {}
        problems = []
        for source, destination, url, reason in failures:
            text = f"{source.host} cannot connect to {destination.name} at {url}: {reason}"
            if source in new or destination in new:
                problems.append(text)
                continue
            self._report(text)
            if url == destination.peer_url and source != destination:
                links.setdefault(source, set()).add(url)
        if problems:
            problems.append(
                "Each host must resolve the members' names, and reach their client and peer ports."
            )
        _refuse(problems)
        return links


def _accepts_certificate(facts: Facts, pair: bytes) -> bool:
    """Return False if the certificate is valid on this machine, but certainly not on the host."""
    certificate = x509.load_pem_x509_certificate(certificates_in(pair)[0])
    first_s = certificate.not_valid_before_utc.timestamp() - time.time()
    last_s = certificate.not_valid_after_utc.timestamp() - time.time()
    if not first_s <= 0 <= last_s:
        return True
    return facts.offset_s_max >= first_s and facts.offset_s_min <= last_s


def _describe_offset(facts: Facts) -> str:
    offset = datetime.timedelta(seconds=round(abs(facts.offset_s_min)))
    return f"{offset} {'ahead of' if facts.offset_s_min > 0 else 'behind'}"


def _refuse(problems: Iterable[str]) -> None:
    if lines := list(problems):
        raise ToolError("\n".join([*lines, "Nothing was changed."]))
