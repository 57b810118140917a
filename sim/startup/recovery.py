"""The `recovery` suite: whole servers continue from one survivor, or from rolled-back disks.

Each such event begins a new history in `evidence`, so all invariants of `startup` apply afterwards.

* A recovery keeps every acknowledged write whose value is in the survivor's files.
* Two histories never merge. Both start from the same disks, so they repeat indexes and terms. The
  second one meets a disk of the first for each place at which the first one's log could end.
"""

from collections.abc import Callable
from dataclasses import replace
from typing import NamedTuple

from petcd.core.member import Member
from petcd.core.raft.node import Node
from petcd.tools.recover.directory import locked_survivor
from sim.bounds import SERVER_NEEDS, WHOLE_LOG_NEEDS, with_bounds
from sim.check.invariants import broken
from sim.check.raft_state import term_at
from sim.options import Options
from sim.outcome import Outcome
from sim.startup.cluster import COMMIT_S, ELECTION_S, Cluster, member_of
from sim.startup.faults import Faults, without_join
from sim.startup.host import Host
from sim.startup.suite import run_cluster
from sim.startup.volume import Volume

# The writes of each term. The first history's log ends before, at and after the second one's end.
FIRST_WRITES, SECOND_WRITES = (3, 1), (3, 1)
# The flags --snapshot-count and --snapshot-catchup-entries.
WHOLE_LOG, SHORT_LOG = (1000, 100), (2, 1)
MISSED_WRITES = 4  # more than a short log holds


class Image(NamedTuple):
    """A copy of a member's disk, with the term and the last index that the member had."""

    volume: Volume
    term: int
    last_index: int


class Recoveries(Faults):
    """Each incident starts in a healthy cluster, which must converge afterwards."""

    def force(self, survivor: Host) -> None:
        """Start the survivor with --force-new-cluster."""
        survivor.config = replace(survivor.config, force_new_cluster=True)
        survivor.volume.facts.is_survivor = True

    def recover(self, survivor: Host) -> None:
        """Replace the survivor's files as `petcd recover` does."""
        config = replace(survivor.config, data_dir=str(survivor.volume.path))
        with locked_survivor(config) as directory, directory.open() as opened:
            directory.replace(opened, self._random.getrandbits(63) + 1)

    def lose_quorum(self, procedure: Callable[[Host], None]) -> None:
        """Cut the power right after a write, and rebuild the cluster from one disk."""
        cluster, evidence = self._cluster, self._evidence
        survivor = self._random.choice(self._hosts)
        self._write(3)
        if self._happens(0.3):
            self._fall_behind(survivor)
        for host in self._hosts:
            host.stop(power_lost=True)
        cluster.network.partition(set())
        evidence.begin_history(survivor.volume.stored(evidence.written))
        survivor.config = without_join(survivor.config)
        procedure(survivor)
        for _ in range(2):  # The second start shows that the recovery was durable.
            survivor.start()
            cluster.expect("the survivor must serve", lambda: cluster.read(survivor))
            self._write(1)
            survivor.stop(0.0, power_lost=True)
            survivor.config = replace(survivor.config, force_new_cluster=False)
        for host in self._others(survivor):
            host.wipe()
            host.config = cluster.flags(host.name)

    def roll_back(
        self, first_log: tuple[int, int], second_log: tuple[int, int], *, installs: bool = False
    ) -> None:
        """Return a majority to earlier disks, and start the other host from each later disk.

        With `installs`, a snapshot from the leader replaces that host's log before each copy.
        """
        cluster, intact = self._cluster, self._random.choice(self._hosts)
        majority, shared = self._others(intact), set(self._evidence.written)
        earlier = {host: host.volume.copy() for host in majority}
        images = self._run_first_history(intact, first_log, installs)
        for host in self._hosts:
            host.stop()
            host.volume = earlier.get(host, host.volume)
        self._evidence.begin_history(shared)
        self._evidence.raft.foreign.add(intact.volume.facts.member_id)
        are_whole = first_log == second_log == WHOLE_LOG
        for writes in SECOND_WRITES:
            self._begin_term(majority, second_log)
            self._write(writes * MISSED_WRITES + 3 if installs else writes)
            cluster.wait(COMMIT_S)
            # A rejected probe moves the leader's next probe back, and a snapshot moves it forward.
            for image in images[::-1] if are_whole else images:
                if image.term <= self._leader().term and not self._acknowledged(image):
                    self._meet(intact, image, lambda: _has_noticed(intact))
                # Only a member that lacks the entries to compare may acknowledge them at first.
                if are_whole and self._acknowledged(image):
                    broken("two histories merge", f"{intact.name} has acknowledged an append")
        self._begin_term(majority, second_log)
        if self._happens():
            intact.config = replace(intact.config, join=cluster.flags(intact.name).join)
        self._meet(intact, images[-1], lambda: "another history" in str(intact.error))
        if exited := [host for host in majority if host.error]:
            broken("a healthy member exits", f"{exited[0].name} {exited[0].error!r}")
        self._retire(intact)
        self._remove(intact.volume.facts.member_id)

    def _run_first_history(self, intact: Host, log: tuple[int, int], installs: bool) -> list[Image]:
        images = []
        for writes in FIRST_WRITES + self._random.choice(((), (1, 1))):
            self._begin_term(self._hosts, log)
            for _ in range(writes):
                if installs:
                    self._catch_up_by_snapshot(intact)
                else:
                    self._write(1)
                self._cluster.wait(COMMIT_S)
                raft = _member(intact).node
                images.append(Image(intact.volume.copy(), raft.term, raft.log.last))
        return images

    def _catch_up_by_snapshot(self, host: Host) -> None:
        cluster = self._cluster
        cluster.network.partition({host.name})
        cluster.expect("another leader", lambda: cluster.leader() not in (host, None))
        self._write(MISSED_WRITES)
        cluster.wait(COMMIT_S)
        cluster.network.partition(set())
        last = self._leader().log.last
        cluster.expect("a catch-up", lambda: _member(host).applied_index >= last)

    def _begin_term(self, hosts: list[Host], log: tuple[int, int]) -> None:
        for host in hosts:
            host.stop(0.0)
            host.config = replace(
                host.config, snapshot_count=log[0], snapshot_catchup_entries=log[1]
            )
        self._cluster.expect("a start", lambda: all(host.serves for host in hosts))

    def _leader(self) -> Node:
        self._cluster.expect("an election", self._cluster.leader)
        return _member(self._cluster.leader() or self._hosts[0]).node

    def _acknowledged(self, image: Image) -> int:
        return self._leader().replicas[image.volume.facts.member_id].match

    def _meet(self, host: Host, image: Image, is_over: Callable[[], bool]) -> None:
        """Run `host` on a disk of the first history, which must notice the second history."""
        cluster, written = self._cluster, self._evidence.written
        is_alike = term_at(self._leader().log, image.last_index) == image.term
        self._evidence.counts["meetings at an equal term" if is_alike else "other meetings"] += 1
        host.volume = image.volume.copy()
        host.volume.facts.is_foreign = True
        host.log.lines.clear()
        host.start()
        cluster.expect("a start", lambda: member_of(host))
        member, own = _member(host), image.volume.stored(written)
        log = member.log
        end = log.last, log.last_term

        def has_ended() -> bool:
            # A member that wins an election appends its own entries.
            has_led = any(
                f"{member.id:x} elected leader {member.id:x}" in x for x in host.log.lines
            )
            is_continued = (log.last, log.last_term) != end and not has_led
            if is_continued or host.volume.stored(written) != own:
                broken("two histories merge", f"{host.name} at {image.term}/{image.last_index}")
            return is_over()

        def ends_or_writes() -> bool:
            """A leader whose log is too short for a comparison needs more entries."""
            return cluster.wait(ELECTION_S, has_ended) or (cluster.write() and has_ended())

        cluster.expect("another history must be noticed", ends_or_writes)
        host.stop()

    def _write(self, count: int) -> None:
        self._cluster.expect("the cluster must accept writes", lambda: self._cluster.write(count))


def _member(host: Host) -> Member:
    member = member_of(host)
    assert member is not None, f"{host.name} has exited: {host.error!r}"
    return member


def _has_noticed(host: Host) -> bool:
    return any("another history" in line for line in host.log.lines)


# Each incident, with the number of members. Consecutive seeds run them in rotation.
INCIDENTS: tuple[tuple[Callable[[Recoveries], None], int], ...] = (
    (lambda run: run.roll_back(SHORT_LOG, WHOLE_LOG, installs=True), 3),
    (lambda run: run.lose_quorum(run.force), 3),
    (lambda run: run.roll_back(WHOLE_LOG, SHORT_LOG), 3),
    (lambda run: run.lose_quorum(run.recover), 2),
    (lambda run: run.roll_back(WHOLE_LOG, WHOLE_LOG), 3),
    (lambda run: run.lose_quorum(run.force), 2),
    (lambda run: run.roll_back(SHORT_LOG, WHOLE_LOG), 3),
    (lambda run: run.roll_back(SHORT_LOG, SHORT_LOG), 3),
)


@with_bounds(lambda _: f"{SERVER_NEEDS},{WHOLE_LOG_NEEDS}")
def run_seed(options: Options, history_path: str = "") -> Outcome:
    """Execute one run, and write its server logs if a path is given."""
    incident, size = INCIDENTS[options.seed % len(INCIDENTS)]

    def run(cluster: Cluster) -> None:
        cluster.converge()
        incident(Recoveries(cluster))
        cluster.converge()

    return run_cluster(run, "recovery", options, history_path, size=size, is_static=True)
