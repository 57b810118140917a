"""The steps of a disaster sequence. A sequence is plain data, so every server runs the same steps.

Hosts are numbered from 1. Clients write to every running member after each step.
"""

import json
from enum import StrEnum
from typing import NamedTuple


class Action(StrEnum):
    """What a step does. The value describes the step."""

    BOOT = "boot {hosts}"
    BOOT_UNUSED = "boot {hosts}, to which no client writes until the next step has ended"
    SILENCE = "freeze {hosts} until the next boot or power cut"
    CUT = "cut the power of {hosts}"
    LEAD = "make {hosts} the leader"
    WRITE = "write many values to {hosts}"
    REBUILD = "rebuild {hosts} from a current snapshot, which leaves no writes in the WAL"
    WIPE = "wipe the disk of {hosts}"
    REINSTALL = "give {hosts} an empty disk and the original configuration"
    RENAME = "give {hosts} a new --name"
    DELETE = "delete the data directory of {hosts} while the member runs"
    IMAGE = "take a disk image of {hosts}"
    ROLL_BACK = "roll the disk of {hosts} back to its image"
    UNMOUNT = "the volume of {hosts} will be missing at the next boot"
    MOUNT = "mount the volume of {hosts}"
    DEFRAGMENT = "defragment {hosts}"
    SET_FLAG = "add --force-new-cluster to the configuration of {hosts}"
    CLEAR_FLAG = "remove --force-new-cluster from the configuration of {hosts}"
    RECOVER = "recover {hosts} deliberately with --force-new-cluster"
    FORCE = "restart {hosts} once with --force-new-cluster, as a program does"
    ADD_LEARNER = "add {hosts} as a learner to the cluster of {peers}"
    PROMOTE = "promote {hosts} in the cluster of {peers}"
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

    def wipes_half(self) -> bool:
        """Whether a step erases at least half of the voters, and no recovery or restore follows."""
        voters, is_wiped = set(range(1, self.size + 1)), False
        for action, hosts, peers in self.steps:
            if action in (Action.RECOVER, Action.FORCE, Action.RESTORE, Action.RESTORE_SAME_TOKEN):
                voters, is_wiped = set(hosts), False
            elif action in (Action.ADD, Action.PROMOTE):
                voters = {*hosts, *peers}
            elif action in (Action.WIPE, Action.DELETE):
                is_wiped |= 2 * len(voters & set(hosts)) >= len(voters)
        return is_wiped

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


# These tools start with one member, and add the others one at a time.
_ADD_SECOND = "add_learner 2 1, promote 2 1"
_ADD_BOTH = f"{_ADD_SECOND}, add_learner 3 12, promote 3 12"
_K3S_RESET = "rename 1, force 1, cut 1, clear_flag 1, boot 1"
# What each tool does to etcd, according to the source file in the comment.
TOOLS = {
    # k3s, pkg/etcd/etcd.go: `--cluster-reset` forces the member under a new name, and exits.
    "k3s": _fixed(f"{_ADD_BOTH}, cut 123, {_K3S_RESET}, {_ADD_BOTH}", size=1),
    # With `--cluster-reset-restore-path`, it restores a snapshot first.
    "k3s-restore": _fixed(
        f"{_ADD_BOTH}, snapshot 1, cut 123, restore_same_token 1, {_K3S_RESET}, {_ADD_BOTH}", size=1
    ),
    # cluster-etcd-operator, bindata/etcd/quorum-restore.sh: a pod with the flag replaces the usual
    # pod. Its --force-new-cluster-bump-amount is omitted, because etcd 3.7 has no such flag.
    "openshift": _fixed(f"silence 23, force 1, cut 123, clear_flag 1, boot 1, {_ADD_BOTH}"),
    # ClusterLabs' resource-agents, heartbeat/podman-etcd: Pacemaker forces the survivor each time.
    "openshift-two-nodes": _fixed(", ".join([f"cut 2, force 1, {_ADD_SECOND}"] * 2), size=2),
    # Talos, internal/app/machined/pkg/system/services/etcd.go: one node restores with the default
    # token, and nodes with empty directories add themselves.
    "talos": _fixed(
        "add 2 1, add 3 12, snapshot 1, cut 123, restore_same_token 1, boot 1, add 2 1, add 3 12",
        size=1,
    ),
    # Bitnami's image, libetcd.sh: without a quorum, each pod restores the latest snapshot. In a
    # healthy cluster, a pod without data removes its old member, and adds itself.
    "bitnami": _fixed(
        "snapshot 1, cut 123, restore_same_token 123, boot 1, boot 2, boot 3, cut 3, add 3 12"
    ),
    # kubeadm, app/phases/etcd/local.go: `kubeadm join` adds and promotes a learner. It has no
    # recovery step, so the operator adds the flag to the manifest, and leaves it there.
    "kubeadm": _fixed(f"{_ADD_BOTH}, cut 23, force 1, {_ADD_BOTH}, cut 1, boot 1", size=1),
}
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
    "rebuilt-hosts": _fixed("cut 23, force 1, reinstall 23, boot 23, cut 1, boot 1"),
    "rebuilt-hosts-boot-first": _fixed("cut 123, reinstall 23, boot_unused 23, force 1"),
    "surviving-learner": _fixed("add_learner 4 123, silence 12, force 3"),
    **TOOLS,
}
