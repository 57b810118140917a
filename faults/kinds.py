"""The faults. Each function injects one fault and returns the affected members' names. `Stand.heal`
clears all faults.

The cluster must stay available during a fault that leaves a quorum connected, so faults with
`majority` set are checked for traffic while they last. Full disks have a separate test, because
they need a small file system and root privileges to mount it.
"""

import time
from collections.abc import Awaitable, Callable
from typing import NamedTuple

from bench.servers import Server, ServerFailed
from faults.member import Member
from faults.stand import Stand
from testkit.proxy import Link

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
    harm: Callable[[Stand], Awaitable[str]]
    seconds: tuple[float, float]  # it lasts so long, at least and at most
    majority: bool = True  # whether a connected majority is left
    large_entry: bool = False  # whether it starts while the members apply a large entry
    elections_max: int | None = None  # the most elections that the fault may cause, if limited


async def leader_or_any(stand: Stand) -> Server:
    return await stand.leader() or stand.chance.choice(stand.members)


def anyone(stand: Stand) -> Server:
    return stand.chance.choice(stand.members)


async def someone(stand: Stand) -> Server:
    """The leader every other time."""
    return await leader_or_any(stand) if stand.chance.random() < 0.5 else anyone(stand)


def others(stand: Stand, member: Server) -> list[Server]:
    return [one for one in stand.members if one is not member]


# --- processes ------------------------------------------------------------------------------------


async def kill_leader(stand: Stand) -> str:
    leader = await leader_or_any(stand)
    stand.kill(leader)
    return leader.name


async def kill_follower(stand: Stand) -> str:
    leader = await leader_or_any(stand)
    follower = stand.chance.choice(others(stand, leader))
    stand.kill(follower)
    return follower.name


async def kill_all(stand: Stand) -> str:
    for member in stand.members:
        stand.kill(member)
    return "all"


async def kill_while_applying(stand: Stand) -> str:
    """Kill all members, each petcd member after a different step of a large entry.

    Once a majority is dead, the remaining members may never learn that the entry is committed.
    Raises ServerFailed if no petcd member died in the middle of an entry.
    """
    ours = [one for one in stand.members if isinstance(one, Member) and one.kind == "petcd"]
    steps = {member.name: stand.chance.randint(1, ENTRY_STEPS_MIN) for member in ours}
    for member in ours:
        (member.folder / DIED_WHILE_APPLYING).unlink(missing_ok=True)
        member.suffer(die_at_step=steps[member.name])

    def died() -> list[str]:
        return [one.name for one in ours if (one.folder / DIED_WHILE_APPLYING).exists()]

    until_s = time.monotonic() + APPLY_TIMEOUT_S
    while ours and not died() and time.monotonic() < until_s:
        await stand.sleep(0.01, 0.01)
    for victim in stand.chance.sample(stand.members, len(stand.members)):
        await stand.sleep(0.003, 0.05)
        stand.kill(victim)
    if ours and not died():
        raise ServerFailed(f"no member began to apply a large entry within {APPLY_TIMEOUT_S:.0f} s")
    return ", ".join(["all", *(f"{name} after step {steps[name]} of an entry" for name in died())])


async def vanish(stand: Stand) -> str:
    """As a machine without power: its connections stay half open, and it comes back."""
    member = await someone(stand)
    stand.network.lose(member.name)
    stand.kill(member)
    return member.name


async def kill_while_starting(stand: Stand) -> str:
    """A start that does not get far, and one more."""
    member = await someone(stand)
    stand.kill(member)
    for _ in range(2):
        stand.spawn(member)
        await stand.sleep(0.05, 0.8)
        stand.kill(member)
    return member.name


async def pause_leader(stand: Stand) -> str:
    leader = await leader_or_any(stand)
    stand.pause(leader)
    return leader.name


async def pause_follower(stand: Stand) -> str:
    leader = await leader_or_any(stand)
    follower = stand.chance.choice(others(stand, leader))
    stand.pause(follower)
    return follower.name


async def stutter(stand: Stand) -> str:
    """Many short pauses of one after another."""
    names = []
    for _ in range(8):
        member = await someone(stand)
        stand.pause(member)
        await stand.sleep(0.05, 0.3)
        stand.resume(member)
        names.append(member.name)
    return " ".join(names)


async def restart(stand: Stand) -> str:
    """A clean stop; the leader hands over first."""
    member = await someone(stand)
    await stand.restart(member)
    return member.name


async def replace(stand: Stand) -> str:
    """For good: the newcomer has an empty disk and another id."""
    member = await someone(stand)
    await stand.replace(member)
    return member.name


async def wipe(stand: Stand) -> str:
    """Erase a member's disk, and let the member replace its old ID by `--join`.

    In a cluster with etcd members, the member is replaced by hand instead.
    """
    member = await someone(stand)
    if all(each.kind == "petcd" for each in stand.members):
        await stand.wipe(member)
    else:
        await stand.replace(member)
    return member.name


# --- disks and clocks, of petcd's members only ----------------------------------------------------


def with_shim(stand: Stand) -> list[Member]:
    return [one for one in stand.awake() if isinstance(one, Member) and one.kind == "petcd"]


async def leader_with_shim(stand: Stand) -> Member | None:
    """The leader if its disk and clock are in our hands, else anybody whose are."""
    leader, members = await stand.leader(), with_shim(stand)
    if leader in members:
        return members[members.index(leader)]
    return stand.chance.choice(members) if members else None


async def hang_disk(stand: Stand) -> str:
    """No sync returns: who leads so must not keep the lead."""
    member = await leader_with_shim(stand)
    if member is None:
        return "no member"
    member.suffer(sync="hang")
    return member.name


async def slow_disk(stand: Stand) -> str:
    member = await leader_with_shim(stand)
    if member is None:
        return "no member"
    member.suffer(sync_s=stand.chance.choice((0.02, 0.2, 0.6)))
    return member.name


async def degrade_leader(stand: Stand) -> str:
    """Slow down the leader's syncs until the leader has stepped down."""
    member = await leader_with_shim(stand)
    if member is None:
        return "no member"
    member.suffer(sync_s=DEGRADED_SYNC_S)
    return f"{member.name}, {await transferred(stand, lambda leader: leader is not member)}"


async def prefer_member(stand: Stand) -> str:
    """Restart a member with a higher priority until it leads, and then without the priority."""
    members = with_shim(stand)
    if not members:
        return "no member"
    member = stand.chance.choice(members)
    flags, member.flags = member.flags, (*member.flags, "--leader-priority=2")
    await stand.restart(member)
    outcome = await transferred(stand, lambda leader: leader is member)
    member.flags = flags
    await stand.restart(member)
    return f"{member.name}, {outcome}"


async def transferred(stand: Stand, is_wanted: Callable[[Server], bool]) -> str:
    """Wait for a wanted leader, and describe the outcome.

    No transfer is not a failure, because of etcd members and the hold-downs of earlier faults.
    """
    begin = time.monotonic()
    while (took_s := time.monotonic() - begin) < TRANSFER_TIMEOUT_S:
        leader = await stand.leader()
        if leader is not None and is_wanted(leader):
            return f"{leader.name} leads after {took_s:.1f} s"
        await stand.sleep(0.05, 0.05)
    return "no transfer"


async def fail_sync(stand: Stand) -> str:
    """The next sync returns an error, and the process has to end by itself."""
    member = await leader_with_shim(stand)
    if member is None:
        return "no member"
    member.suffer(sync="fail")
    await stand.ended(member)
    member.suffer()
    return member.name


async def set_clocks(stand: Stand) -> str:
    """Each member's time of day is another one."""
    for member in with_shim(stand):
        member.suffer(clock_s=stand.chance.randint(-86_400, 86_400))
    return "all"


# --- the network ----------------------------------------------------------------------------------


async def hold_leader(stand: Stand) -> str:
    """A black hole around the leader, in both directions."""
    leader = await leader_or_any(stand)
    return hold_around(stand, leader)


async def hold_follower(stand: Stand) -> str:
    leader = await leader_or_any(stand)
    return hold_around(stand, stand.chance.choice(others(stand, leader)))


def hold_around(stand: Stand, member: Server) -> str:
    for other in others(stand, member):
        for link in stand.network.both(member.name, other.name):
            link.held = True
    stand.network.changed()
    return member.name


async def hold_everything(stand: Stand) -> str:
    for member in stand.members:
        hold_around(stand, member)
    return "all"


async def cut_leader(stand: Stand) -> str:
    """Its connections break, and every new one too."""
    leader = await leader_or_any(stand)
    for other in others(stand, leader):
        for link in stand.network.both(leader.name, other.name):
            link.cut = True
    stand.network.changed()
    return leader.name


async def refuse_leader(stand: Stand) -> str:
    """Put a firewall around the leader, so that the followers replace a leader that still runs."""
    name = await cut_leader(stand)
    stand.network.proxy_of(name).refuse()
    return name


async def leader_and_follower(stand: Stand) -> tuple[str, str]:
    leader = await leader_or_any(stand)
    return leader.name, stand.chance.choice(others(stand, leader)).name


def refuse_link(stand: Stand, leader: str, follower: str) -> None:
    """Close the connections between two members. To the follower, the leader seems to be dead."""
    stand.network.proxy_of(leader).refuse()
    for link in stand.network.both(leader, follower):
        link.cut = True
    stand.network.changed()


async def break_one_link(stand: Stand) -> str:
    leader, follower = await leader_and_follower(stand)
    refuse_link(stand, leader, follower)
    return f"{leader} and {follower}"


async def one_way_link(stand: Stand) -> str:
    """Hold one direction of the link between the leader and a follower."""
    source, target = stand.chance.sample(await leader_and_follower(stand), 2)
    stand.network.link(source, target).held = True
    return f"{source} to {target}"


async def flap_one_link(stand: Stand) -> str:
    leader, follower = await leader_and_follower(stand)
    for _ in range(FLAPS):
        refuse_link(stand, leader, follower)
        await stand.sleep(0.05, 0.6)
        stand.network.proxy_of(leader).listen()
        stand.network.restore()
        await stand.sleep(0.05, 0.4)
    return f"{leader} and {follower}"


async def reset_connections(stand: Stand) -> str:
    """Reset all peer connections repeatedly, as a proxy does when it reloads."""
    for _ in range(RESETS):
        stand.network.reset_connections()
        await stand.sleep(0.2, 0.5)
    return "all"


async def deaf(stand: Stand) -> str:
    """One hears nobody, and is heard."""
    member = await someone(stand)
    for other in others(stand, member):
        stand.network.link(other.name, member.name).held = True
    return member.name


async def mute(stand: Stand) -> str:
    """One hears all, and is not heard."""
    member = await someone(stand)
    for other in others(stand, member):
        stand.network.link(member.name, other.name).held = True
    return member.name


async def bridge(stand: Stand) -> str:
    """Only one member reaches all others; these do not reach each other."""
    middle = await someone(stand)
    rest = others(stand, middle)
    for one in rest:
        for other in rest:
            if one is not other:
                stand.network.link(one.name, other.name).held = True
    return f"only {middle.name} reaches all members"


async def slow(stand: Stand) -> str:
    for link in all_links(stand):
        link.delay_s, link.jitter_s = SLOW_S, SLOW_JITTER_S
    return "all"


async def breaking(stand: Stand) -> str:
    for link in all_links(stand):
        link.break_chance = BREAK_CHANCE
    return "all"


async def in_pieces(stand: Stand) -> str:
    for link in all_links(stand):
        link.piece_bytes_max = PIECE_BYTES_MAX
    return "all"


def all_links(stand: Stand) -> list[Link]:
    names = [member.name for member in stand.members]
    return [stand.network.link(a, b) for a in names for b in names if a != b]


FAULTS = (
    Fault("kill the leader", kill_leader, (1.0, 3.0)),
    Fault("kill a follower", kill_follower, (0.5, 2.0)),
    Fault("kill all", kill_all, (0.1, 0.5), majority=False),
    Fault("kill while applying", kill_while_applying, (0.1, 0.5), False, large_entry=True),
    Fault("vanish", vanish, (0.1, 2.0)),
    Fault("kill while starting", kill_while_starting, (0.1, 0.5)),
    Fault("pause the leader", pause_leader, (0.5, 3.5)),
    Fault("pause a follower", pause_follower, (0.5, 2.0)),
    Fault("stutter", stutter, (0.1, 0.3)),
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
    Fault("deaf", deaf, (1.0, 5.5)),
    Fault("mute", mute, (1.0, 3.5)),
    Fault("bridge", bridge, (1.0, 3.5)),
    Fault("slow", slow, (1.0, 2.0)),
    Fault("breaking", breaking, (1.0, 2.0)),
    Fault("in pieces", in_pieces, (1.0, 2.0)),
)
BY_NAME = {fault.name: fault for fault in FAULTS}
