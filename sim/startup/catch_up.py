"""The `catch-up` suite: a member gets a snapshot while clients write and databases commit.

Consecutive seeds alternate between a copy of the leader's pages and etcd's snapshot format. A job
that reads a database view starts late, so that commits fall between the steps of a snapshot.
Members that have applied the same entries must have the same revision at all times.
"""

from functools import partial
from unittest.mock import patch

from petcd.core.member import Member
from petcd.server.durability.long_jobs import LongJobs
from sim.bounds import SERVER_NEEDS, with_bounds
from sim.check.invariants import broken
from sim.options import Options
from sim.outcome import Outcome
from sim.startup.cluster import POLL_S, Cluster, member_of
from sim.startup.event_loop import THREAD_JOB_S, ThreadPool
from sim.startup.suite import run_cluster

ROUNDS = 3
MISSED_WRITES = 15
LOAD_S = 1.5
VIEW_JOB_S = 0.3  # longer than the interval between commits
_SHORT_LOG = "snapshot_count=5,snapshot_catchup_entries=2,catch_up_window.BASE_BYTES=0"


def _copies_pages(options: Options) -> bool:
    return options.seed % 2 == 1


def _needs(options: Options) -> str:
    value = "tiny" if _copies_pages(options) else "production"
    pages = f"page_copy.DATA_BYTES_MIN={value},page_copy.SIZE_RATIO_MAX={value}"
    return f"{SERVER_NEEDS},{_SHORT_LOG},{pages}"


@with_bounds(_needs)
def run_seed(options: Options, history_path: str = "") -> Outcome:
    """Execute one run, and write its server logs if a path is given."""
    run = partial(_run, "lmdb" if _copies_pages(options) else "bbolt")
    return run_cluster(run, "catch-up", options, history_path, size=3, is_static=True)


def _run(snapshot_format: str, cluster: Cluster) -> None:
    revisions: dict[int, int] = {}  # by applied index
    sent: set[str] = set()  # the log lines of the snapshots
    cluster.converge()
    for _ in range(ROUNDS):
        victim = cluster.random.choice([h for h in cluster.hosts if h is not cluster.leader()])
        victim.stop()
        cluster.write(MISSED_WRITES)
        victim.start()
        with patch.object(ThreadPool, "delay_s", _late_for_views):
            for _ in range(round(LOAD_S / POLL_S)):
                cluster.write()
                for member in filter(None, map(member_of, cluster.hosts)):
                    _check_revision(member, revisions)
        cluster.converge()
        lines = [line for host in cluster.hosts for line in host.log.lines]
        sent |= {line for line in lines if f"'format': '{snapshot_format}'" in line}
    if not sent:
        broken("invalid run: no request took a path", f"no {snapshot_format} snapshot")
    cluster.evidence.counts[f"{snapshot_format} snapshots"] = len(sent)


def _late_for_views(pool: ThreadPool, work: object) -> float:
    is_on_view = getattr(work, "__qualname__", "").startswith(LongJobs.run_on_view.__qualname__)
    return VIEW_JOB_S if is_on_view else THREAD_JOB_S


def _check_revision(member: Member, revisions: dict[int, int]) -> None:
    if member.is_entry_unfinished:
        return
    index, revision = member.applied_index, member.store.revision
    if revisions.setdefault(index, revision) != revision:
        detail = f"{member.id:x} has the revision {revision} at {index}, not {revisions[index]}"
        broken("a member has wrong data", detail)
