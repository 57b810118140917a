"""The steps of a disaster sequence. A sequence is plain data, so every server runs the same steps.

Hosts are numbered from 1. Clients write to every running member after each step.
"""

import json
from enum import StrEnum
from typing import NamedTuple


class Action(StrEnum):
    """What a step does. The value describes the step."""

    BOOT = "boot {hosts}"
    CUT = "cut the power of {hosts}"
    LEAD = "make {hosts} the leader"
    WRITE = "write many values to {hosts}"
    REBUILD = "rebuild {hosts} from a current snapshot, which leaves no writes in the WAL"
    WIPE = "wipe the disk of {hosts}"
    DELETE = "delete the data directory of {hosts} while the member runs"
    IMAGE = "take a disk image of {hosts}"
    ROLL_BACK = "roll the disk of {hosts} back to its image"
    UNMOUNT = "the volume of {hosts} will be missing at the next boot"
    MOUNT = "mount the volume of {hosts}"
    DEFRAGMENT = "defragment {hosts}"
    SET_FLAG = "add --force-new-cluster to the configuration of {hosts}"
    CLEAR_FLAG = "remove --force-new-cluster from the configuration of {hosts}"
    RECOVER = "recover {hosts} deliberately with --force-new-cluster"
    ADD = "add {hosts} with an empty disk to the cluster of {peers}"
    SNAPSHOT = "save a snapshot of {hosts}"
    RESTORE = "restore the snapshot on {hosts} with a new token"
    RESTORE_SAME_TOKEN = "restore the snapshot on {hosts} with the original token"


class Step(NamedTuple):
    action: Action
    hosts: tuple[int, ...]
    peers: tuple[int, ...] = ()

    def __str__(self) -> str:
        hosts, peers = (", ".join(f"m{n}" for n in each) for each in (self.hosts, self.peers))
        return self.action.format(hosts=hosts, peers=peers)


class Sequence(NamedTuple):
    """The steps for a cluster whose initial members are the hosts 1 to `size`."""

    size: int
    joins: bool  # petcd gets --join and --bootstrap-expect. etcd always gets --initial-cluster.
    steps: tuple[Step, ...]
    is_secure: bool = False  # TLS and authentication

    def __str__(self) -> str:
        flags = "--join and --bootstrap-expect" if self.joins else "--initial-cluster"
        lines = (f"{number:4}. {step}" for number, step in enumerate(self.steps))
        security = ", TLS and authentication" * self.is_secure
        return "\n".join([f"{self.size} members with {flags}{security}", *lines])

    def encode(self) -> str:
        steps = [(step.action.name, step.hosts, step.peers) for step in self.steps]
        return json.dumps([self.size, self.joins, steps, self.is_secure])


def decode_sequence(text: str) -> Sequence:
    size, joins, rows, is_secure = json.loads(text)
    steps = (Step(Action[name], tuple(hosts), tuple(peers)) for name, hosts, peers in rows)
    return Sequence(size, joins, tuple(steps), is_secure)


def parse_steps(text: str) -> tuple[Step, ...]:
    """Parse steps such as `cut 123, add 4 12`: an action, its hosts' digits, and its peers'."""
    rows = (each.split() for each in text.split(","))
    return tuple(
        Step(Action[name.upper()], *(tuple(map(int, digits)) for digits in groups))
        for name, *groups in rows
    )


def _fixed(text: str, *, joins: bool = False, size: int = 3) -> Sequence:
    steps = parse_steps(f"boot {'123'[:size]}, lead 1, {text}")
    return Sequence(size, joins, steps, is_secure=True)


FIXED = {
    "forgotten-flag": _fixed("cut 23, recover 1, add 4 1, add 5 14, cut 145, boot 1, boot 45"),
    "old-hosts-return": _fixed("cut 23, recover 1, boot 23"),
    "stale-flag": _fixed("cut 3, set_flag 3, boot 3"),
    "two-old-images": _fixed("image 23, write 123, cut 123, roll_back 23, boot 23, boot 1"),
    "deleted-directories": _fixed("delete 123"),
    "late-volumes": _fixed(
        "rebuild 123, cut 123, unmount 123, boot 123, mount 123, defragment 123, cut 123, boot 123"
    ),
    "late-volume-keeps-vote": _fixed(
        "cut 3, unmount 3, boot 3, cut 23, mount 3, boot 3", joins=True
    ),
    "late-volumes-appear": _fixed("cut 123, unmount 23, boot 123, mount 23", joins=True),
    # To the members, this looks like one of two disks that is lost for good.
    "one-of-two-is-late": _fixed(
        "image 1, write 12, cut 12, roll_back 1, unmount 2, boot 2, boot 1, cut 12, mount 2, "
        "boot 12",
        joins=True,
        size=2,
    ),
}
