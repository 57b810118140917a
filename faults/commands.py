"""The interactive commands of `./dev cluster`, which inject and clear faults."""

import asyncio

from testkit.proxied_cluster import ProxiedCluster
from testkit.servers import Server

HELP = """commands (type them in the cluster's terminal, or run e.g. ./dev cluster kill m1):
  status               show each member's state, role, term, index and revision
  kill NAME            kill a member with SIGKILL
  stop NAME            stop a member gracefully with SIGTERM
  start NAME           start a stopped member with its existing data
  pause NAME           suspend a member with SIGSTOP
  resume NAME          resume a paused member
  partition NAME       partition a member from all other members, until heal
  partition NAME NAME  partition two members from each other, until heal
  slow NAME [MS]       delay a member's peer traffic by MS milliseconds (default: 100)
  heal                 start, resume and reconnect all members
  quit                 stop all members and keep their data, as Ctrl-C does
NAME is a member's name, `leader`, `follower` or `all`."""
DELAY_MS = 100
LEADER_TIMEOUT_S = 5.0


class CommandFailed(Exception):
    """A command that cannot be carried out, as one line."""


async def execute(cluster: ProxiedCluster, words: list[str]) -> str:
    """Run one command and return its output."""
    name, targets = words[0], words[1:]
    if name == "help":
        return HELP
    if name == "status":
        return await status(cluster)
    if name == "heal":
        cluster.heal()
        return "all members are running and connected"
    if name not in ("kill", "stop", "start", "pause", "resume", "partition", "slow"):
        raise CommandFailed(f"unknown command {name!r}; type help for a list")
    if not targets:
        raise CommandFailed(f"{name} needs a member name: {', '.join(cluster.runs)}")
    if name == "slow":
        delay_ms = int(targets[1]) if targets[1:] and targets[1].isdecimal() else DELAY_MS
        return slow(cluster, await find(cluster, targets[0]), delay_ms)
    if name == "partition":
        return await partition(cluster, targets)
    done = [await inject(cluster, name, member) for member in await find(cluster, targets[0])]
    return "\n".join(done)


async def find(cluster: ProxiedCluster, word: str) -> list[Server]:
    if word == "all":
        return list(cluster.members)
    if word in ("leader", "follower"):
        leader = await cluster.leader(LEADER_TIMEOUT_S)
        followers = [member for member in cluster.active() if member is not leader]
        return [leader] if word == "leader" else followers[:1]
    found = [member for member in cluster.members if member.name == word]
    if not found:
        raise CommandFailed(f"unknown member {word!r}; choose from {', '.join(cluster.runs)}")
    return found


async def inject(cluster: ProxiedCluster, name: str, member: Server) -> str:
    is_up = member.process is not None
    if (name == "start") == is_up:
        raise CommandFailed(f"{member.name} is already {'up' if is_up else 'down'}")
    if name == "kill":
        cluster.kill(member)
    elif name == "stop":
        cluster.resume(member)
        await asyncio.to_thread(member.stop)
    elif name == "start":
        cluster.spawn(member)
    elif name == "pause":
        cluster.pause(member)
    elif name == "resume":
        cluster.resume(member)
    return f"{name}: {member.name}"


async def partition(cluster: ProxiedCluster, targets: list[str]) -> str:
    (one,) = (await find(cluster, targets[0]))[:1]
    others = await find(cluster, targets[1]) if targets[1:] else cluster.members
    for other in others:
        if other is not one:
            for link in cluster.network.both(one.name, other.name):
                link.held = True
    cluster.network.changed()
    who = ", ".join(other.name for other in others if other is not one)
    return f"partitioned {one.name} from {who}"


def slow(cluster: ProxiedCluster, members: list[Server], delay_ms: int) -> str:
    for member in members:
        for other in cluster.members:
            if other is not member:
                for link in cluster.network.both(member.name, other.name):
                    link.delay_s = delay_ms / 1e3
    return f"{', '.join(member.name for member in members)}: peer traffic delayed by {delay_ms} ms"


async def status(cluster: ProxiedCluster) -> str:
    answers = await cluster.statuses()
    lines = []
    for member in cluster.members:
        answer = answers.get(member.name)
        where = f"{member.name}  127.0.0.1:{member.port}  {state(cluster, member)}"
        if answer is not None and answer.header is not None:
            role = "leader" if answer.leader == cluster.ids.get(member.name) else "follower"
            role = role if answer.leader else "without a leader"
            where += (
                f"  {'learner' if answer.isLearner else role}, term {answer.raftTerm}, "
                f"index {answer.raftIndex}, revision {answer.header.revision}"
            )
        lines.append(where)
    return "\n".join(lines)


def state(cluster: ProxiedCluster, member: Server) -> str:
    if member.process is None:
        return "down"
    if member.name in cluster.paused:
        return f"paused (pid {member.process.pid})"
    held = [
        other.name
        for other in cluster.members
        if other is not member
        and any(link.held for link in cluster.network.both(member.name, other.name))
    ]
    apart = f", partitioned from {', '.join(held)}" if held else ""
    return f"up (pid {member.process.pid}{apart})"
