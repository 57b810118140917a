"""The migration and rollback steps for one surveyed cluster.

A member is stopped before it is removed, wherever the other members form a quorum. A leader that
is stopped transfers its leadership, so the steps stay valid if the leader changes.
"""

import shlex
from collections.abc import Iterator
from dataclasses import dataclass

from petcd.tools.migrate.survey import Survey, SurveyedMember

RETRY = "If etcdctl reports `unhealthy cluster`, retry after five seconds."


@dataclass(frozen=True, slots=True)
class Step:
    """An instruction, and the shell commands that carry it out."""

    text: str
    commands: tuple[str, ...] = ()


def migration(survey: Survey, *, is_in_place: bool, has_v2_keys: bool) -> Iterator[Step]:
    """Yield the steps that migrate the remaining etcd members. The leader is migrated last."""
    voter = next(each for each in survey.members if not each.member.isLearner)
    yield Step("Take a snapshot.", (_etcdctl([voter], "snapshot save before-petcd.db"),))
    for each in sorted(survey.etcd_members, key=lambda m: m.status.leader == m.member.ID):
        if is_in_place:
            yield Step(
                f"On the host of {each.name}, stop etcd. Start petcd as the same user, with "
                "etcd's flags and ETCD_* variables.",
                ("petcd server --take-over FLAGS",),
            )
        else:
            yield from _replacement(survey, each, f"{each.member.ID:x}", "etcd", "petcd server")
        yield _verification(survey)
    if has_v2_keys:
        yield Step(
            "Import the v2 keys from the old data directory of one member. If you use v2 "
            "authentication, first recreate the v2 users and roles and enable authentication.",
            (f"petcd ctl --endpoints {shlex.quote(voter.url)} import --data-dir OLD_DATA_DIR",),
        )


def rollback(survey: Survey, *, is_in_place: bool) -> Iterator[Step]:
    """Yield the steps that return every member to etcd, including writes that petcd accepted."""
    yield Step(
        "Before you start etcd, remove --take-over, --join and any other petcd-only setting from "
        "the flags, ETCD_* variables and configuration file. For etcd 3.6 or later, also remove "
        "--enable-v2. etcd exits on a flag that it does not know."
    )
    if survey.voters == 1:
        yield from _single_member_rollback(
            next(m for m in survey.members if not m.member.isLearner)
        )
        if len(survey.members) > 1:
            yield Step("Add the learners again, and start etcd on empty data directories.")
        return
    if not is_in_place:
        yield Step("Look up the members' new IDs.", (_etcdctl(survey.members, "member list"),))
    for each in survey.members:
        member_id = f"{each.member.ID:x}" if is_in_place else f"ID_OF_{each.name}"
        yield from _replacement(survey, each, member_id, "petcd", "etcd")
        yield _verification(survey)


def _replacement(
    survey: Survey, member: SurveyedMember, member_id: str, old: str, new: str
) -> Iterator[Step]:
    others = [m for m in survey.members if m is not member and not m.member.isLearner]
    name, urls = shlex.quote(member.name), shlex.quote(",".join(member.member.peerURLs))
    learner = " --learner" if member.member.isLearner else ""
    commands = (
        _etcdctl(others, f"member remove {shlex.quote(member_id)}"),
        _etcdctl(others, f"member add {name} --peer-urls {urls}{learner}"),
    )
    if survey.voters >= 3 or member.member.isLearner:
        text = f"On the host of {member.name}, stop {old}. Replace the member's ID."
    else:  # stopping the member first would leave no quorum for its removal
        text = f"Replace the ID of {member.name} while {old} is running. {old} then exits."
    yield Step(f"{text} {RETRY}", commands)
    yield Step(
        f"On the host of {member.name}, move the data directory (and the --wal-dir, if any) "
        f"aside. Start {new.split()[0]} with etcd's original flags, and change these two settings.",
        (
            f"{new} FLAGS --initial-cluster-state existing "
            f"--initial-cluster {_initial_cluster(survey.members)}",
        ),
    )


def _single_member_rollback(member: SurveyedMember) -> Iterator[Step]:
    yield Step(
        f"On the host of {member.name}, stop petcd and save its data.",
        ("petcd utl snapshot save rollback.db --data-dir DATA_DIR",),
    )
    yield Step(
        "Move the data directory (and the --wal-dir, if any) aside. Restore the file with etcd's "
        "own etcdutl, and start etcd with its original flags.",
        (
            f"etcdutl snapshot restore rollback.db --data-dir DATA_DIR "
            f"--name {shlex.quote(member.name)} --initial-cluster {_initial_cluster([member])} "
            f"--initial-advertise-peer-urls {shlex.quote(','.join(member.member.peerURLs))}",
            "etcd FLAGS",
        ),
    )


def _verification(survey: Survey) -> Step:
    voters = [each for each in survey.members if not each.member.isLearner]
    health = _etcdctl(voters, "endpoint health")
    if len(voters) == 1:
        return Step("Wait until the member is healthy.", (health,))
    return Step(
        "Wait until all members are healthy and have the same hash. If clients are writing, add "
        "--rev with a recent revision to the second command.",
        (health, _etcdctl(voters, "endpoint hashkv")),
    )


def _initial_cluster(members: list[SurveyedMember]) -> str:
    return shlex.quote(",".join(f"{m.name}={url}" for m in members for url in m.member.peerURLs))


def _etcdctl(members: list[SurveyedMember], command: str) -> str:
    return f"etcdctl --endpoints {shlex.quote(','.join(each.url for each in members))} {command}"
