"""Decides whether a survivor may be recovered, from what is known about the other members.

A recovery is rejected if it is unnecessary, because the survivors are a quorum, or if it could lose
more writes than necessary, because another survivor has a better log. Nothing here does I/O.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace

from petcd.core.cluster import MemberInfo, format_id
from petcd.tools.recover.peers import Peer, State, name_of
from petcd.tools.recover.survivor import LogPosition, Survivor

_INTACT = (State.RUNNING, State.STOPPED)


class RecoveryRejected(Exception):
    """The survivor must not or cannot be recovered. The message says why, and what to do."""


def with_reports(
    peers: Sequence[Peer], stopped: Mapping[str, LogPosition], lost: Sequence[str]
) -> list[Peer]:
    """Add what the operator reports about members, by name or ID, to the result of the queries.

    `stopped` holds the log positions of stopped survivors. `lost` names members whose peer URL
    another process uses. A report never overrides the response of a running member.
    """
    names = [(name_of(peer.info), format_id(peer.info.id)) for peer in peers]
    for name in (*stopped, *lost):
        if not any(name in pair for pair in names):
            others = ", ".join(pair[0] for pair in names) or "none"
            raise RecoveryRejected(
                f"{name!r} is not another member of this cluster; the other members are: {others}"
            )
    updated = []
    for peer, pair in zip(peers, names, strict=True):
        position = next((stopped[name] for name in pair if name in stopped), None)
        if peer.state not in (State.RUNNING, State.REPAIRING) and position is not None:
            peer = replace(peer, state=State.STOPPED, position=position)
        elif peer.state is State.UNKNOWN and any(name in lost for name in pair):
            peer = replace(peer, state=State.UNREACHABLE)
        updated.append(peer)
    return updated


def check(survivor: Survivor, peers: Sequence[Peer]) -> None:
    """Raise RecoveryRejected unless `survivor` is the right member to recover from."""
    if not survivor.members:
        raise RecoveryRejected(
            "this member never received the cluster's data; run petcd recover on another survivor"
        )
    # Members with corrupt databases are a quorum only together with an intact member.
    is_intact = not (survivor.is_rebuilt or survivor.has_corrupt_wal)
    has_donor = is_intact or any(peer.state in _INTACT for peer in peers)
    for members in (survivor.members, *(peer.members for peer in peers)) if has_donor else ():
        _check_no_quorum(members, survivor, peers)
    for peer in peers:
        name = name_of(peer.info)
        if peer.state is State.UNKNOWN:
            raise RecoveryRejected(
                f"cannot tell whether {name} survived: {peer.problem}; if {name} has lost its "
                f"data, pass --lost {name}"
            )
        if peer.state is State.RUNNING and peer.position is None:
            raise RecoveryRejected(
                f"{name} is running, but its version cannot report its log position; stop {name}, "
                "run `petcd recover --dry-run` on its data, and pass the printed position here "
                f"as --survivor {name}=TERM/INDEX"
            )
    best = max(peers, key=lambda peer: peer.position or (0, 0), default=None)
    if best is not None and best.position is not None and best.position > survivor.position:
        name = name_of(best.info)
        raise RecoveryRejected(
            f"{name} has a more recent log than this member ({best.position}, against "
            f"{survivor.position}), so recovering here could lose more writes; "
            + (
                (has_donor and _repair_advice([best]))
                or f"stop {name}, and run petcd recover there"
            )
        )


def _repair_advice(peers: Sequence[Peer]) -> str:
    names = ", ".join(name_of(peer.info) for peer in peers if peer.state is State.REPAIRING)
    return names and (
        f"start this member, so that {names} can copy its database; if the repair still fails, "
        f"stop {names} and retry"
    )


def _check_no_quorum(
    members: Sequence[MemberInfo], survivor: Survivor, peers: Sequence[Peer]
) -> None:
    # A repairing member votes again as soon as any survivor runs.
    states = (*_INTACT, State.REPAIRING)
    alive_ids = {peer.info.id for peer in peers if peer.state in states}
    if not survivor.has_corrupt_wal:
        alive_ids.add(survivor.local.id)
    voters = [member for member in members if not member.is_learner]
    alive = sorted(name_of(voter) for voter in voters if voter.id in alive_ids)
    if len(alive) > len(voters) // 2:
        raise RecoveryRejected(
            f"the cluster needs no recovery, because {len(alive)} of its {len(voters)} voting "
            f"members survived ({', '.join(alive)}), which is a quorum; "
            + (
                _repair_advice(peers)
                or "start the stopped survivors as usual, and replace the lost members with --join"
            )
        )
