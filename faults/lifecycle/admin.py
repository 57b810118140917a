"""The admin, who types the commands of "Run in production" and confirms each rollout."""

import re
from collections.abc import Mapping

from faults.lifecycle.rollout import Rollout
from faults.lifecycle.site import Site, substituted
from testkit.hosts import manual
from testkit.hosts.host import Host

APPLY = "petcd apply"
_STATE = """
systemctl show -P InvocationID etcd; dpkg-query -W petcd || :
find /etc/etcd -type f -printf '%p %m %u %g %i %T@\\n' 2>&1 | sort || :
"""


def commands(heading: str, names: Mapping[str, str] = {}, *, limit: int = 2) -> list[str]:
    """Returns all commands of a section, which may have at most `limit` of them.

    `names` replaces the example's names and values.
    """
    [block] = manual.blocks(heading)
    assert block.where == "On the admin machine", f"{heading} needs a login on a host"
    lines = substituted(block.script, names).splitlines()[1:]
    count = len(re.split(r"\n|;|&&|\|\|", "\n".join(lines)))
    assert count <= limit, f"{heading} takes {count} commands instead of {limit}"
    return lines


def follow(site: Site, heading: str, names: Mapping[str, str] = {}, *, limit: int = 2) -> None:
    """Runs the `commands` of a section. Each must succeed at the first uninterrupted attempt."""
    for command in commands(heading, names, limit=limit):
        run(site, command)


def run(site: Site, command: str) -> str:
    return apply(site, command) if command.startswith(APPLY) else site.run(site.operator, command)


def apply(site: Site, command: str = APPLY) -> str:
    """Completes a rollout, and then gives the application its files. Returns the last output.

    Each step is interrupted at most once, with the probability `site.interruptions`. The cluster
    must then take writes without any help, and the same command must continue the rollout.
    """
    seen: set[str] = set()
    while True:
        rollout = Rollout(site, f"{command} --yes")
        is_interrupted = _interrupt_a_new_step(site, rollout, seen)
        exit_code = rollout.wait()
        if not exit_code:
            site.cluster.update_application()
            return rollout.output
        assert is_interrupted, f"{command} failed:\n{rollout.output[-1500:]}"
        if site.cluster.has_load:
            site.cluster.wait_for_write()


def recover(site: Site, command: str) -> None:
    """Completes a recovery like `apply`. The cluster need not take writes after an interruption."""
    seen: set[str] = set()
    while True:
        rollout = Rollout(site, f"{command} --yes")
        is_interrupted = _interrupt_a_new_step(site, rollout, seen)
        if not rollout.wait():
            site.cluster.update_application()
            return
        assert is_interrupted, f"{command} failed:\n{rollout.output[-1500:]}"


def _interrupt_a_new_step(site: Site, rollout: Rollout, seen: set[str]) -> bool:
    for step in rollout.steps():
        if step not in seen and site.rng.random() < site.interruptions:
            seen.add(step)
            rollout.interrupt(_running_host(site, step))
            return True
        seen.add(step)
    return False


def _running_host(site: Site, step: str) -> Host | None:
    hosts = [(site.retired | site.members).get(name) for name in re.findall(r"\bm\d+\b", step)]
    return next((host for host in hosts if host and host.is_up), None)


def expect_failure(site: Site, command: str, *reasons: str) -> None:
    """Runs a rollout that must fail, and whose output must match all patterns in `reasons`."""
    rollout = Rollout(site, f"{command} --yes")
    assert rollout.wait() == 1, f"{command} did not exit with code 1:\n{rollout.output}"
    for reason in reasons:
        assert re.search(reason, rollout.output), f"{reason!r} is not in:\n{rollout.output}"


def expect_refusal(site: Site, command: str, *reasons: str) -> None:
    """Like `expect_failure`, and no host may change."""
    before = host_states(site)
    expect_failure(site, command, *reasons)
    assert host_states(site) == before, f"the refused {command} has changed a host"


def expect_no_change(site: Site) -> None:
    """Runs a rollout on hosts that should match the description already."""
    before, rollout = host_states(site), Rollout(site, f"{APPLY} --yes")
    assert not rollout.wait(), rollout.output
    assert "nothing to change" in rollout.output, rollout.output
    assert host_states(site) == before, "a repeated petcd apply has changed a host"


def host_states(site: Site) -> dict[str, str]:
    """Returns a text for each member that changes with a restart, a package or a written file."""
    return {name: host.run(_STATE) for name, host in site.members.items() if host.is_up}


def setting_command(setting: str, directory: str = "") -> str:
    """Returns the manual's command that puts NAME=VALUE into the description."""
    command, _ = commands("Change a setting", {"backup-retention=7d": setting})
    return f"{command} {directory}"


def change_quota(site: Site, directory: str = "") -> int:
    """Describes a new quota, which the verdict can read from a running member. Returns it."""
    quota = site.rng.randrange(2**30, 2**31)
    site.run(site.operator, setting_command(f"quota-backend-bytes={quota}", directory))
    return quota
