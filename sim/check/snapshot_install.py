"""Checks that installing a snapshot leaves nothing of the state that the snapshot replaced.

* The state machines equal those of a new process that loads the same database (`loaded_state`).
* Every counter by which other components notice a change has advanced.
* No token outlives a change of the users.
"""

from functools import partial

from petcd.core.member import Member
from petcd.core.raft.types import Snapshot
from petcd.server.config.settings import ServerConfig
from petcd.server.snapshots.receiver import SnapshotReceiver
from petcd.storage.backend import Backend
from sim.check.invariants import InvariantViolation
from sim.check.loaded_state import LOCAL, differences, identity_of, load_member


def check_installs(receiver: SnapshotReceiver, backend: Backend, config: ServerConfig) -> None:
    """Make each installation by `receiver` raise InvariantViolation if it breaks a rule."""
    member, committer = receiver._member, receiver._committer
    install, notify = receiver.install, committer.installed
    identity = identity_of(member)

    def checked_install(snapshot: Snapshot) -> None:
        # The comparison precedes the first notification, whose callbacks may fill a cache again.
        before = _counters(member), member.applier.users.revision
        committer.installed = partial(check_and_notify, *before)  # type: ignore[method-assign]
        install(snapshot)

    def check_and_notify(counters: dict[str, int], auth_revision: int, index: int) -> None:
        users, fresh = member.applier.users, load_member(config, backend, identity)
        stale = differences(member, fresh, LOCAL)
        stale += [name for name, count in _counters(member).items() if count == counters[name]]
        stale += ["the tokens"] if users.revision != auth_revision and len(users.tokens) else []
        if stale:
            raise InvariantViolation("old state survives a snapshot", "; ".join(stale[:3]))
        notify(index)

    receiver.install = checked_install  # type: ignore[method-assign]


def _counters(member: Member) -> dict[str, int]:
    return {
        "the count of membership changes": member.membership.changes,
        "the count of alarm changes": member.alarms.changes,
        "the count of revocations": member.applier.users.revocations,
    }
