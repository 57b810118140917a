"""The interactive commands of `./dev cluster`, which inject and clear faults."""

import asyncio

from bench.servers import Server
from faults.stand import Stand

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


async def obey(stand: Stand, words: list[str]) -> str:
    """Carries out one command and returns what there is to say."""
    name, targets = words[0], words[1:]
    if name == "help":
        return HELP
    if name == "status":
        return await status(stand)
    if name == "heal":
        stand.heal()
        return "all members are running and connected"
    if name not in ("kill", "stop", "start", "pause", "resume", "partition", "slow"):
        raise CommandFailed(f"unknown command {name!r}; type help for a list")
    if not targets:
        raise CommandFailed(f"{name} needs a member name: {', '.join(stand.runs)}")
    if name == "slow":
        delay_ms = int(targets[1]) if targets[1:] and targets[1].isdecimal() else DELAY_MS
        return slow(stand, await find(stand, targets[0]), delay_ms)
    if name == "partition":
        return await partition(stand, targets)
    done = [await harm(stand, name, member) for member in await find(stand, targets[0])]
    return "\n".join(done)


async def find(stand: Stand, word: str) -> list[Server]:
    if word == "all":
        return list(stand.members)
    if word in ("leader", "follower"):
        leader = await stand.leader_soon(LEADER_TIMEOUT_S)
        followers = [member for member in stand.awake() if member is not leader]
        return [leader] if word == "leader" else followers[:1]
    found = [member for member in stand.members if member.name == word]
    if not found:
        raise CommandFailed(f"unknown member {word!r}; choose from {', '.join(stand.runs)}")
    return found


async def harm(stand: Stand, name: str, member: Server) -> str:
    is_up = member.process is not None
    if (name == "start") == is_up:
        raise CommandFailed(f"{member.name} is already {'up' if is_up else 'down'}")
    if name == "kill":
        stand.kill(member)
    elif name == "stop":
        stand.resume(member)
        await asyncio.to_thread(member.stop)
    elif name == "start":
        stand.spawn(member)
    elif name == "pause":
        stand.pause(member)
    elif name == "resume":
        stand.resume(member)
    return f"{name}: {member.name}"


async def partition(stand: Stand, targets: list[str]) -> str:
    (one,) = (await find(stand, targets[0]))[:1]
    others = await find(stand, targets[1]) if targets[1:] else stand.members
    for other in others:
        if other is not one:
            for link in stand.network.both(one.name, other.name):
                link.held = True
    stand.network.changed()
    who = ", ".join(other.name for other in others if other is not one)
    return f"partitioned {one.name} from {who}"


def slow(stand: Stand, members: list[Server], delay_ms: int) -> str:
    for member in members:
        for other in stand.members:
            if other is not member:
                for link in stand.network.both(member.name, other.name):
                    link.delay_s = delay_ms / 1e3
    return f"{', '.join(member.name for member in members)}: peer traffic delayed by {delay_ms} ms"


async def status(stand: Stand) -> str:
    answers = await stand.statuses()
    lines = []
    for member in stand.members:
        answer = answers.get(member.name)
        where = f"{member.name}  127.0.0.1:{member.port}  {state(stand, member)}"
        if answer is not None and answer.header is not None:
            role = "leader" if answer.leader == stand.ids.get(member.name) else "follower"
            role = role if answer.leader else "without a leader"
            where += (
                f"  {'learner' if answer.isLearner else role}, term {answer.raftTerm}, "
                f"index {answer.raftIndex}, revision {answer.header.revision}"
            )
        lines.append(where)
    return "\n".join(lines)


def state(stand: Stand, member: Server) -> str:
    if member.process is None:
        return "down"
    if member.name in stand.paused:
        return f"paused (pid {member.process.pid})"
    held = [
        other.name
        for other in stand.members
        if other is not member
        and any(link.held for link in stand.network.both(member.name, other.name))
    ]
    apart = f", partitioned from {', '.join(held)}" if held else ""
    return f"up (pid {member.process.pid}{apart})"
