"""The clients of a disaster run, which write unique values and check what becomes of them."""

from base64 import b64decode, b64encode
from collections.abc import Iterable, Iterator
from contextlib import contextmanager

from faults.disasters.hosts import Host
from faults.disasters.site import Call, Site
from faults.disasters.verdict import Outcome

PROBE_INTERVAL_S = 0.25
PROBE_TIMEOUT_S = 1.0
WRITE_TIMEOUT_S = 3.0
# Ten election timeouts, after which a member that does not serve counts as waiting.
SETTLE_S = 5.0
# How long the end of a run is observed if all members serve, if some serve, and if none serves.
END_ALL_S, END_SOME_S, END_NONE_S = 3.0, 10.0, 25.0


def _encoded(text: str) -> str:
    return b64encode(text.encode()).decode()


class Clients:
    """Each write has a unique value, which is also the write's key."""

    def __init__(self, site: Site) -> None:
        self.site, self.step = site, 0
        self.acknowledged: dict[str, int] = {}  # the step of each value
        self.given_up: set[str] = set()  # erased by a step, or discarded by the operator
        self._erased: set[str] = set()
        self._destroyed: set[str] = set()
        self._missing: set[str] = set()  # from the latest successful reads
        self._count = 0
        self._written_pids: set[int] = set()

    def write(self, hosts: Iterable[Host], timeout_s: float = WRITE_TIMEOUT_S) -> list[Host]:
        """Write one value to each running member, and return the hosts that acknowledged."""
        calls: dict[Host, tuple[str, Call]] = {}
        for host in hosts:
            if host.pid and not host.is_unused:
                self._count += 1
                self._written_pids.add(host.pid)
                text = _encoded(value := f"value-{self._count}-end")
                calls[host] = value, self.site.send(host, "kv/put", timeout_s, key=text, value=text)
        self.site.finish(*(call for _, call in calls.values()))
        done = {host: value for host, (value, call) in calls.items() if call.response is not None}
        self.acknowledged.update(dict.fromkeys(done.values(), self.step))
        return list(done)

    def read(self, timeout_s: float = PROBE_TIMEOUT_S) -> dict[Host, set[str]]:
        """Return the acknowledged values that each serving member lacks in a linearizable read."""
        bounds = {"key": _encoded("value-"), "range_end": _encoded("value.")}
        running = [host for host in self.site.powered() if host.pid]
        calls = {host: self.site.send(host, "kv/range", timeout_s, **bounds) for host in running}
        self.site.finish(*calls.values())
        missing = {
            host: self.acknowledged.keys()
            - {b64decode(kv["value"]).decode() for kv in call.response.get("kvs", ())}
            for host, call in calls.items()
            if call.response is not None
        }
        if missing:
            self._missing = set().union(*missing.values())
        return missing

    def settle(self, timeout_s: float = SETTLE_S, only: Host | None = None) -> list[Host]:
        """Wait until every member, or `only`, serves or has exited twice. Return the serving hosts.

        A new process gets a write as soon as it serves, because it may not serve for long.
        """
        deadline_s = self.site.now_s + timeout_s
        while self.site.powered():
            self.site.pause(PROBE_INTERVAL_S)
            serving = list(self.read())
            self.write(host for host in serving if host.pid not in self._written_pids)
            awaited = [only] if only else [h for h in self.site.powered() if not h.is_learner]
            is_settled = all(host in serving or host.exits >= 2 for host in awaited)
            if is_settled or self.site.now_s > deadline_s:
                return serving
        return []

    def write_everywhere(self) -> None:
        """Write to every running member after a step."""
        hosts = self.write(self.site.powered(), PROBE_TIMEOUT_S)
        # One more entry makes the members store the commit index of the recorded writes. Otherwise
        # timing would decide whether --force-new-cluster discards the last write.
        for host in hosts:
            self.site.call(host, "kv/put", key=_encoded("filler"))
        lacks = {host.name: len(values) for host, values in self.read().items()} if hosts else {}
        self.site.say(f"  acknowledged by {[host.name for host in hosts]}; values missing: {lacks}")

    def _unstored(self) -> set[str]:
        values = self.acknowledged.keys() - self._erased
        for _ in range(3):  # A scan can miss a file that a member renames meanwhile.
            for host in self.site.hosts.values():
                values = values and values - host.stored_values()
        return values

    @contextmanager
    def erasing(self) -> Iterator[None]:
        """Attribute the copies that disappear in the block to the sequence, not to the server."""
        self._destroyed |= self._unstored()
        yield
        self._erased |= self._unstored() - self._destroyed

    def observe_end(self) -> Outcome:
        """Keep reading and writing for a while, because a member may serve only now and then."""
        self.write(self.settle())
        if len({frozenset(values) for values in self.read().values()}) > 1:
            self.site.pause(END_SOME_S)  # One of two clusters may still stop.
        before, started_s = set(self.acknowledged), self.site.now_s
        missing: set[str] = set()
        served: set[str] = set()
        serving: set[Host] = set()
        duration_s = END_NONE_S
        while self.site.now_s < started_s + duration_s:
            missing.update(*(views := self.read()).values())
            served.update(*(before - lacking for lacking in views.values()))
            writers = self.write(views)
            if writers and not serving:
                started_s = self.site.now_s
            serving.update(writers)
            missing.update(*self.read().values())  # A second cluster lacks the new writes.
            if serving:
                duration_s = END_ALL_S if writers == self.site.powered() else END_SOME_S
            self.site.pause(0.5)
        self._destroyed |= self._unstored()
        # A cluster that is down has lost the values that it lacked when it last served.
        lost = before & ((missing if serving else self._missing) | self._erased | self._destroyed)
        on_volumes = set().union(*(host.volume_values() for host in self.site.hosts.values()))
        not_covered = lost & (on_volumes | self._erased | self._destroyed)
        return Outcome(
            acknowledged=self._steps(before),
            lost=self._steps(lost),
            given_up=self._steps(lost) - self._steps(lost - self.given_up - self._erased),
            covered=self._steps(lost) - self._steps(not_covered),
            elsewhere=self._steps(lost) - self._steps(lost - served),
            destroyed=self._steps(self._destroyed),
            is_split=bool(missing - before),
            serving=tuple(sorted(host.name for host in serving)),
            crashes=sum(host.crashes for host in self.site.hosts.values()),
        )

    def _steps(self, values: Iterable[str]) -> frozenset[int]:
        return frozenset(self.acknowledged[value] for value in values)
