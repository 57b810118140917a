"""Waits until a member of this host serves clients, and reports what the members wait for."""

import time
from collections.abc import Callable, Collection, Mapping

from petcd.tools.cluster_files import host_system
from petcd.tools.cluster_files.installation import InstallError
from petcd.tools.cluster_files.live_cluster import LiveCluster, accepts_connections
from petcd.wire.doctor import StateFacts

START_TIMEOUT_S = 300.0
"""Covers the wait for a late volume, and the copy of a database of some gigabytes."""
_RETURN_TIMEOUT_S = 60.0
"""How long a member that has opened its data may take to serve again after a change."""
_POLL_S = 0.25
_QUIET_S = 5.0
"""An ordinary start ends within this time. A longer one is explained at this interval."""


def await_member(
    cluster: LiveCluster,
    urls: set[str],
    report: Callable[[str], None],
    *,
    has_cluster: bool,
    returns: bool,
) -> bool:
    """Wait until `urls` serve clients. Return False if the member runs, but no cluster does.

    `returns` means that the member served before its restart. Raises InstallError.
    """
    progress = _Progress(cluster, urls, report)
    started_s = time.monotonic()
    until_s = started_s + START_TIMEOUT_S
    while time.monotonic() < until_s:
        state = _state_of_running_unit(cluster.config.name)
        is_ready = state["SubState"] == "running"
        if returns and (is_ready or "no leader" in state["StatusText"]):
            until_s = min(until_s, time.monotonic() + _RETURN_TIMEOUT_S)
        if not has_cluster and accepts_connections(cluster.own_url):
            if not cluster.serving([cluster.own_url]):
                return False
            has_cluster = True
        if is_ready and set(cluster.serving(urls)) == urls:
            return True
        progress.show(state)
        time.sleep(_POLL_S)
    summary = f"the members did not serve clients within {until_s - started_s:.0f}s:"
    advice = "`petcd doctor` and `journalctl -u etcd` have the details"
    raise InstallError("\n".join([summary, *progress.reasons(), advice]))


def _state_of_running_unit(name: str) -> dict[str, str]:
    state = host_system.state()
    if state["SubState"] in ("failed", "auto-restart", "dead") and not state["Job"]:
        log = host_system.run("journalctl", "-u", "etcd", "-o", "cat", "-n", "8", "--no-pager")
        raise InstallError(f"{name} has exited; the end of its log is:\n{log}")
    return state


class _Progress:
    """Reports each reason for a wait once."""

    def __init__(
        self, cluster: LiveCluster, urls: Collection[str], report: Callable[[str], None]
    ) -> None:
        self._cluster = cluster
        self._urls = sorted(urls)
        self._report = report
        self._shown: set[str] = set()
        self._next_query_s = time.monotonic() + _QUIET_S

    def show(self, unit: Mapping[str, str]) -> None:
        lines = []
        if unit["StatusText"] and unit["SubState"] != "running":
            lines.append(f"  {unit['StatusText']}")
        if time.monotonic() > self._next_query_s:
            lines += self.reasons()
            self._next_query_s = time.monotonic() + _QUIET_S
        for line in lines:
            if line not in self._shown:
                self._shown.add(line)
                self._report(line)

    def reasons(self) -> list[str]:
        states = {url: self._cluster.state_at(url) for url in self._urls}
        return [f"  {line}" for url, state in states.items() for line in reasons_of(url, state)]


def reasons_of(url: str, state: StateFacts | None) -> list[str]:
    """Return what the member at `url` waits for, and which peers it cannot connect to."""
    if state is None:
        return [f"{url} does not respond"]
    name = next((setting.value for setting in state.settings if setting.name == "name"), "") or url
    lines = []
    if state.phase != "ready" or state.reason:
        lines.append(f"{name} is {state.phase}: {state.reason}".removesuffix(": "))
    for peer in state.peers:
        if peer.error and not peer.is_dialed:
            address = ", ".join(peer.peer_urls) or f"the member {peer.ID:x}"
            lines.append(f"{name} cannot connect to {address}: {peer.error}")
    return lines
