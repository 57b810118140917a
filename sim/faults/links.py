"""Faults of the network between the members. Each returns whether it applied."""

from sim.cluster import Slot
from sim.faults.injector import Injector, between, from_to
from sim.network import HEALTHY, LinkQuality

# A high latency builds up in this many steps, so that the gaps between heartbeats stay short.
LATENCY_STEPS = 4


def split(faults: Injector) -> bool:
    """Partition the members into two groups."""
    ids = faults.others()
    size = faults.random.randrange(1, max(2, len(ids)))
    return faults.cut(between(ids[:size], ids[size:]))


def isolate(faults: Injector, leader: Slot) -> bool:
    """Partition the leader from all other members."""
    return faults.cut(between([leader.id], faults.others(leader.id)))


def isolate_with_a_follower(faults: Injector, leader: Slot) -> bool:
    """Leave the leader and one follower in a partition that has no quorum."""
    others = faults.others(leader.id)
    return len(others) > 2 and faults.cut(between([leader.id, others[0]], others[1:]))


def refuse_connections(faults: Injector, leader: Slot) -> bool:
    """Make a firewall refuse the connections of some or all followers to a running leader.

    The firewall usually blocks the leader's messages too. Otherwise the hint is simply false.
    """
    others, random, duration_s = faults.others(leader.id), faults.random, faults.duration_s()
    if others and random.random() < 0.3:
        del others[random.randint(1, len(others)) :]
    for other in others:
        faults.wires.refuse(other, leader.id)
    if random.random() < 0.8:
        faults.cut(between([leader.id], others), duration_s)
    faults.after(duration_s, faults.wires.firewalled.clear)
    return True


def cut_one_way(faults: Injector, slot: Slot) -> bool:
    """Block either the incoming or the outgoing messages of a member."""
    return faults.cut(from_to(*faults.random.sample([[slot.id], faults.others(slot.id)], 2)))


def leave_a_bridge(faults: Injector) -> bool:
    """Partition the members into two groups, except for one member that reaches both."""
    rest = faults.others()[1:]
    return faults.cut(between(rest[: len(rest) // 2], rest[len(rest) // 2 :]))


def cut_some_links(faults: Injector) -> bool:
    """Block random links, each direction separately."""
    links = sorted(from_to(faults.others(), faults.others()))
    return faults.cut({link for link in links if faults.random.random() < 0.3})


def degrade(faults: Injector) -> bool:
    """Lose, delay, duplicate and reorder messages."""
    random = faults.random
    quality = LinkQuality(
        delay_s=random.choice((0.001, 0.02, 0.1)),
        jitter_s=random.choice((0.001, 0.05, 0.3)),
        lost=random.choice((0.0, 0.05, 0.2, 0.5)),
        doubled=random.choice((0.0, 0.1)),
        late=random.choice((0.0, 0.1)),
        reordered=random.random() < 0.5,
    )
    return faults.set_for_a_while(faults.wires, "quality", quality, HEALTHY)


def garble(faults: Injector) -> bool:
    """Make some messages undecodable."""
    quality = faults.wires.quality._replace(garbled=faults.random.choice((0.01, 0.1)))
    return faults.set_for_a_while(faults.wires, "quality", quality, HEALTHY)


def raise_latency(faults: Injector, slot: Slot) -> bool:
    """Keep all round trips near the election timeout, for longer than a short lease's TTL."""
    timeout_s, links = slot.config.election_ms / 1000, from_to(faults.others(), faults.others())
    if faults.wires.delays_s:
        return False
    delay_s = timeout_s * faults.random.uniform(0.4, 0.7)
    duration_s = timeout_s * faults.random.uniform(6, 12)
    for step in range(LATENCY_STEPS):
        start_s, share = step * timeout_s / 2, (step + 1) / LATENCY_STEPS
        faults.after(start_s, faults.delay, links, share * delay_s, duration_s - start_s)
    return True
