"""The faults. Each function injects one fault and returns the affected members' names.

`ProxiedCluster.heal` clears all faults.

The cluster must stay available during a fault that leaves a quorum connected, so faults with
`majority` set are checked for traffic while they last. Full disks have a separate test, because
they need a small file system and root privileges to mount it.
"""

import time
from collections.abc import Awaitable, Callable
from typing import NamedTuple

from testkit.member import Member
from testkit.proxied_cluster import ProxiedCluster
from testkit.proxy import Link
from testkit.servers import Server, ServerFailed

SLOW_S, SLOW_JITTER_S = 0.025, 0.100  # 75 ms, give or take 50
BREAK_CHANCE = 0.05
PIECE_BYTES_MAX = 40
ENTRY_STEPS_MIN = 10  # the workload's large entry has more steps than this
APPLY_TIMEOUT_S = 20.0
DEGRADED_SYNC_S = 0.2
TRANSFER_TIMEOUT_S = 8.0
FLAPS = 4
RESETS = 6
DIED_WHILE_APPLYING = "died-while-applying"  # the file that `shim` creates


class Fault(NamedTuple):
    name: str
    inject: Callable[[ProxiedCluster], Awaitable[str]]
    seconds: tuple[float, float]  # the minimum and maximum duration
    majority: bool = True  # whether a connected majority is left
    large_entry: bool = False  # whether it starts while the members apply a large entry
    elections_max: int | None = None  # the most elections that the fault may cause, if limited


async def leader_or_any(cluster: ProxiedCluster) -> Server:
    return await cluster.current_leader() or cluster.random.choice(cluster.members)


def any_member(cluster: ProxiedCluster) -> Server:
    return cluster.random.choice(cluster.members)


async def pick_member(cluster: ProxiedCluster) -> Server:
    """Pick a member: the leader about half of the time."""
    return await leader_or_any(cluster) if cluster.random.random() < 0.5 else any_member(cluster)


def others(cluster: ProxiedCluster, member: Server) -> list[Server]:
    return [one for one in cluster.members if one is not member]


# --- processes ------------------------------------------------------------------------------------


async def kill_leader(cluster: ProxiedCluster) -> str:
    leader = await leader_or_any(cluster)
    cluster.kill(leader)
    return leader.name


async def kill_follower(cluster: ProxiedCluster) -> str:
    leader = await leader_or_any(cluster)
    follower = cluster.random.choice(others(cluster, leader))
    cluster.kill(follower)
    return follower.name


async def kill_all(cluster: ProxiedCluster) -> str:
    for member in cluster.members:
        cluster.kill(member)
    return "all"


async def kill_while_applying(cluster: ProxiedCluster) -> str:
    """Kill all members, each petcd member after a different step of a large entry.

    Once a majority is dead, the remaining members may never learn that the entry is committed.
    Raises ServerFailed if no petcd member died in the middle of an entry.
    """
    ours = [one for one in cluster.members if isinstance(one, Member) and one.kind == "petcd"]
    steps = {member.name: cluster.random.randint(1, ENTRY_STEPS_MIN) for member in ours}
    for member in ours:
        (member.folder / DIED_WHILE_APPLYING).unlink(missing_ok=True)
        member.set_faults(die_at_step=steps[member.name])

    def died() -> list[str]:
        return [one.name for one in ours if (one.folder / DIED_WHILE_APPLYING).exists()]

    until_s = time.monotonic() + APPLY_TIMEOUT_S
    while ours and not died() and time.monotonic() < until_s:
        await cluster.sleep(0.01, 0.01)
    for victim in cluster.random.sample(cluster.members, len(cluster.members)):
        await cluster.sleep(0.003, 0.05)
        cluster.kill(victim)
    if ours and not died():
        raise ServerFailed(f"no member began to apply a large entry within {APPLY_TIMEOUT_S:.0f} s")
    return ", ".join(["all", *(f"{name} after step {steps[name]} of an entry" for name in died())])


async def lose_power(cluster: ProxiedCluster) -> str:
    """Simulate a power loss: the member's connections stay half open, and it restarts later."""
    member = await pick_member(cluster)
    cluster.network.lose(member.name)
    cluster.kill(member)
    return member.name


async def kill_while_starting(cluster: ProxiedCluster) -> str:
    """Kill a member during its startup, so that it must start again."""
    member = await pick_member(cluster)
    cluster.kill(member)
    for _ in range(2):
        cluster.spawn(member)
        await cluster.sleep(0.05, 0.8)
        cluster.kill(member)
    return member.name


async def pause_leader(cluster: ProxiedCluster) -> str:
    leader = await leader_or_any(cluster)
    cluster.pause(leader)
    return leader.name


async def pause_follower(cluster: ProxiedCluster) -> str:
    leader = await leader_or_any(cluster)
    follower = cluster.random.choice(others(cluster, leader))
    cluster.pause(follower)
    return follower.name


async def pause_briefly(cluster: ProxiedCluster) -> str:
    """Pause members briefly, one after another."""
    names = []
    for _ in range(8):
        member = await pick_member(cluster)
        cluster.pause(member)
        await cluster.sleep(0.05, 0.3)
        cluster.resume(member)
        names.append(member.name)
    return " ".join(names)


async def restart(cluster: ProxiedCluster) -> str:
    """Stop a member gracefully. A leader transfers leadership first."""
    member = await pick_member(cluster)
    await cluster.restart(member)
    return member.name


async def replace(cluster: ProxiedCluster) -> str:
    """Replace a member with a new one that has an empty disk and another ID."""
    member = await pick_member(cluster)
    await cluster.replace(member)
    return member.name


async def wipe(cluster: ProxiedCluster) -> str:
    """Erase a member's disk, and let the member replace its old ID by `--join`.

    In a cluster with etcd members, the member is replaced by hand instead.
    """
    member = await pick_member(cluster)
    if all(each.kind == "petcd" for each in cluster.members):
        await cluster.wipe(member)
    else:
        await cluster.replace(member)
    return member.name


# --- disks and clocks, of petcd's members only ----------------------------------------------------


def with_shim(cluster: ProxiedCluster) -> list[Member]:
    return [one for one in cluster.active() if isinstance(one, Member) and one.kind == "petcd"]


async def leader_with_shim(cluster: ProxiedCluster) -> Member | None:
    """The leader if it runs with the fault shim, else any member that does."""
    leader, members = await cluster.current_leader(), with_shim(cluster)
    if leader in members:
        return members[members.index(leader)]
    return cluster.random.choice(members) if members else None


async def hang_disk(cluster: ProxiedCluster) -> str:
    """Block all syncs. A leader in this state must lose its leadership."""
    member = await leader_with_shim(cluster)
    if member is None:
        return "no member"
    member.set_faults(sync="hang")
    return member.name


async def slow_disk(cluster: ProxiedCluster) -> str:
    member = await leader_with_shim(cluster)
    if member is None:
        return "no member"
    member.set_faults(sync_s=cluster.random.choice((0.02, 0.2, 0.6)))
    return member.name


async def degrade_leader(cluster: ProxiedCluster) -> str:
    """Slow down the leader's syncs until the leader has stepped down."""
    member = await leader_with_shim(cluster)
    if member is None:
        return "no member"
    member.set_faults(sync_s=DEGRADED_SYNC_S)
    return f"{member.name}, {await transferred(cluster, lambda leader: leader is not member)}"


async def prefer_member(cluster: ProxiedCluster) -> str:
    """Restart a member with a higher priority until it leads, and then without the priority."""
    members = with_shim(cluster)
    if not members:
        return "no member"
    member = cluster.random.choice(members)
    flags, member.flags = member.flags, (*member.flags, "--leader-priority=2")
    await cluster.restart(member)
    outcome = await transferred(cluster, lambda leader: leader is member)
    member.flags = flags
    await cluster.restart(member)
    return f"{member.name}, {outcome}"


async def transferred(cluster: ProxiedCluster, is_wanted: Callable[[Server], bool]) -> str:
    """Wait for a wanted leader, and describe the outcome.

    No transfer is not a failure, because of etcd members and the hold-downs of earlier faults.
    """
    begin = time.monotonic()
    while (took_s := time.monotonic() - begin) < TRANSFER_TIMEOUT_S:
        leader = await cluster.current_leader()
        if leader is not None and is_wanted(leader):
            return f"{leader.name} leads after {took_s:.1f} s"
        await cluster.sleep(0.05, 0.05)
    return "no transfer"


async def fail_sync(cluster: ProxiedCluster) -> str:
    """Fail the next sync, after which the process must exit by itself."""
    member = await leader_with_shim(cluster)
    if member is None:
        return "no member"
    member.set_faults(sync="fail")
    await cluster.wait_exited(member)
    member.set_faults()
    return member.name


async def set_clocks(cluster: ProxiedCluster) -> str:
    """Give each member a different wall-clock time."""
    for member in with_shim(cluster):
        member.set_faults(clock_s=cluster.random.randint(-86_400, 86_400))
    return "all"


# --- the network ----------------------------------------------------------------------------------


async def hold_leader(cluster: ProxiedCluster) -> str:
    """Block the leader's peer traffic in both directions without closing its connections."""
    leader = await leader_or_any(cluster)
    return hold_around(cluster, leader)


async def hold_follower(cluster: ProxiedCluster) -> str:
    leader = await leader_or_any(cluster)
    return hold_around(cluster, cluster.random.choice(others(cluster, leader)))


def hold_around(cluster: ProxiedCluster, member: Server) -> str:
    for other in others(cluster, member):
        for link in cluster.network.both(member.name, other.name):
            link.held = True
    cluster.network.changed()
    return member.name


async def hold_everything(cluster: ProxiedCluster) -> str:
    for member in cluster.members:
        hold_around(cluster, member)
    return "all"


async def cut_leader(cluster: ProxiedCluster) -> str:
    """Close the leader's peer connections, and every new one."""
    leader = await leader_or_any(cluster)
    for other in others(cluster, leader):
        for link in cluster.network.both(leader.name, other.name):
            link.cut = True
    cluster.network.changed()
    return leader.name


async def refuse_leader(cluster: ProxiedCluster) -> str:
    """Put a firewall around the leader, so that the followers replace a leader that still runs."""
    name = await cut_leader(cluster)
    cluster.network.proxy_of(name).refuse()
    return name


async def leader_and_follower(cluster: ProxiedCluster) -> tuple[str, str]:
    leader = await leader_or_any(cluster)
    return leader.name, cluster.random.choice(others(cluster, leader)).name


def refuse_link(cluster: ProxiedCluster, leader: str, follower: str) -> None:
    """Close the connections between two members. To the follower, the leader seems to be dead."""
    cluster.network.proxy_of(leader).refuse()
    for link in cluster.network.both(leader, follower):
        link.cut = True
    cluster.network.changed()


async def break_one_link(cluster: ProxiedCluster) -> str:
    leader, follower = await leader_and_follower(cluster)
    refuse_link(cluster, leader, follower)
    return f"{leader} and {follower}"


async def one_way_link(cluster: ProxiedCluster) -> str:
    """Hold one direction of the link between the leader and a follower."""
    source, target = cluster.random.sample(await leader_and_follower(cluster), 2)
    cluster.network.link(source, target).held = True
    return f"{source} to {target}"


async def flap_one_link(cluster: ProxiedCluster) -> str:
    leader, follower = await leader_and_follower(cluster)
    for _ in range(FLAPS):
        refuse_link(cluster, leader, follower)
        await cluster.sleep(0.05, 0.6)
        cluster.network.proxy_of(leader).listen()
        cluster.network.restore()
        await cluster.sleep(0.05, 0.4)
    return f"{leader} and {follower}"


async def reset_connections(cluster: ProxiedCluster) -> str:
    """Reset all peer connections repeatedly, as a proxy does when it reloads."""
    for _ in range(RESETS):
        cluster.network.reset_connections()
        await cluster.sleep(0.2, 0.5)
    return "all"


async def block_incoming(cluster: ProxiedCluster) -> str:
    """Block a member's incoming peer traffic only."""
    member = await pick_member(cluster)
    for other in others(cluster, member):
        cluster.network.link(other.name, member.name).held = True
    return member.name


async def block_outgoing(cluster: ProxiedCluster) -> str:
    """Block a member's outgoing peer traffic only."""
    member = await pick_member(cluster)
    for other in others(cluster, member):
        cluster.network.link(member.name, other.name).held = True
    return member.name


async def bridge(cluster: ProxiedCluster) -> str:
    """Only one member reaches all others; these do not reach each other."""
    middle = await pick_member(cluster)
    rest = others(cluster, middle)
    for one in rest:
        for other in rest:
            if one is not other:
                cluster.network.link(one.name, other.name).held = True
    return f"only {middle.name} reaches all members"


async def slow(cluster: ProxiedCluster) -> str:
    for link in all_links(cluster):
        link.delay_s, link.jitter_s = SLOW_S, SLOW_JITTER_S
    return "all"


async def breaking(cluster: ProxiedCluster) -> str:
    for link in all_links(cluster):
        link.break_chance = BREAK_CHANCE
    return "all"


async def fragment_writes(cluster: ProxiedCluster) -> str:
    for link in all_links(cluster):
        link.piece_bytes_max = PIECE_BYTES_MAX
    return "all"


def all_links(cluster: ProxiedCluster) -> list[Link]:
    names = [member.name for member in cluster.members]
    return [cluster.network.link(a, b) for a in names for b in names if a != b]


FAULTS = (
    Fault("kill the leader", kill_leader, (1.0, 3.0)),
    Fault("kill a follower", kill_follower, (0.5, 2.0)),
    Fault("kill all", kill_all, (0.1, 0.5), majority=False),
    Fault("kill while applying", kill_while_applying, (0.1, 0.5), False, large_entry=True),
    Fault("vanish", lose_power, (0.1, 2.0)),
    Fault("kill while starting", kill_while_starting, (0.1, 0.5)),
    Fault("pause the leader", pause_leader, (0.5, 3.5)),
    Fault("pause a follower", pause_follower, (0.5, 2.0)),
    Fault("stutter", pause_briefly, (0.1, 0.3)),
    Fault("restart", restart, (0.5, 1.5)),
    Fault("replace", replace, (0.5, 1.5)),
    Fault("wipe", wipe, (0.5, 1.5)),
    Fault("hang the disk", hang_disk, (2.0, 6.0)),
    Fault("slow disk", slow_disk, (1.0, 3.0)),
    Fault("degrade the leader", degrade_leader, (0.1, 0.5)),
    Fault("prefer a member", prefer_member, (0.1, 0.5)),
    Fault("fail a sync", fail_sync, (0.5, 2.0)),
    Fault("set the clocks", set_clocks, (1.0, 3.0)),
    Fault("hold the leader", hold_leader, (1.5, 5.0)),
    Fault("hold a follower", hold_follower, (0.5, 2.0)),
    Fault("hold everything", hold_everything, (0.5, 2.0), majority=False),
    Fault("cut the leader", cut_leader, (1.5, 3.5)),
    Fault("refuse the leader", refuse_leader, (1.0, 2.5)),
    Fault("break one link", break_one_link, (2.2, 3.0), elections_max=1),
    Fault("one-way link", one_way_link, (2.2, 3.0), elections_max=1),
    Fault("flap one link", flap_one_link, (0.1, 0.3), elections_max=1),
    Fault("reset connections", reset_connections, (0.1, 0.3), elections_max=1),
    Fault("deaf", block_incoming, (1.0, 5.5)),
    Fault("mute", block_outgoing, (1.0, 3.5)),
    Fault("bridge", bridge, (1.0, 3.5)),
    Fault("slow", slow, (1.0, 2.0)),
    Fault("breaking", breaking, (1.0, 2.0)),
    Fault("in pieces", fragment_writes, (1.0, 2.0)),
)
BY_NAME = {fault.name: fault for fault in FAULTS}
