"""Lost hosts that boot again during or after a recovery, with writers on both sides.

The admin does only what `petcd apply` prints. The verdict then finds any write that either side has
acknowledged, and that the command has neither kept nor named. If the new cluster has served a
write, the old members exit instead, as soon as they reach it.
"""

import re
import time

from faults.lifecycle import admin, disasters, operations
from faults.lifecycle.rollout import Rollout
from faults.lifecycle.site import Site, Step
from testkit.hosts.host import Host
from testkit.hosts.production import LOAD_PREFIX
from testkit.polling import wait_until

BEFORE_START, AFTERWARDS, ANYWHERE = "start the new cluster", "afterwards", "anywhere"
_STEPS_MAX = 10
"""A recovery prints fewer steps, so some draws mean that the hosts return after it."""
_OLD_WRITES = 3
_HAS_EXITED = "journalctl -b -u etcd | grep -q 'has replaced this member'"


def lost_hosts_return(moment: str) -> Step:
    """Returns a lost quorum whose hosts boot at the first step with `moment` in its title."""

    def step(site: Site) -> None:
        while len(site.members) > 3:
            operations.retire_host(site)
        before, names = dict(site.members), disasters.power_off_two(site)
        new = disasters.new_members(site, 2)
        lost = {name: site.members.pop(name) for name in names}
        words = {"m2,m3": ",".join(lost), "m4=10.0.0.4,m5=10.0.0.5": new}
        describe, recover = admin.commands("Recover from a lost quorum", words)
        site.run(site.operator, describe)
        is_complete = _recover_until_return(site, recover, lost, moment)
        writes = _write_to_old_cluster(site, lost)
        assert writes < _OLD_WRITES or moment != AFTERWARDS, "the old members keep serving"
        if not _continue(site, admin.APPLY if is_complete else recover, lost, writes):
            site.cluster.members = before
            admin.apply(site)
            return
        for host in lost.values():
            site.replace_machine(host)
        while len(site.members) < 3:
            operations.add_host(site)

    step.__name__ = f"lost_hosts_return_{moment.replace(' ', '_')}"
    return step


def remove_member_by_hand(site: Site) -> None:
    """The description still has the member, so `petcd apply` brings it back."""
    [name] = site.pick()
    find = f"etcdctl member list | grep -F ', {name},' | cut -d, -f1"
    site.operator.wait_for(f". petcd-tls/etcdctl.env; etcdctl member remove $({find})")
    site.members[name].wait_for("! systemctl is-active etcd")
    admin.apply(site)


def _recover_until_return(site: Site, command: str, lost: dict[str, Host], moment: str) -> bool:
    """Boots the hosts, while the command runs on or is interrupted. Returns whether it finished."""
    rollout, position = Rollout(site, f"{command} --yes"), site.rng.randrange(_STEPS_MAX)
    for number, title in enumerate(rollout.steps()):
        if moment in title or (moment == ANYWHERE and number == position):
            if moment != ANYWHERE or site.rng.random() < 0.7:
                rollout.signal("INT")
                rollout.wait()
            break
    else:
        assert moment in (AFTERWARDS, ANYWHERE), f"the recovery has no step {moment!r}"
        assert not rollout.wait(), rollout.output
    site.note(f"the lost {', '.join(lost)} boot again")
    for host in lost.values():
        host.power_on()
    rollout.wait()
    return "the cluster accepts writes" in rollout.output


def _write_to_old_cluster(site: Site, lost: dict[str, Host]) -> int:
    """Returns the number of acknowledged writes, which is smaller if an old member exits."""
    urls = ",".join(f"https://{host.address}:2379" for host in lost.values())
    acknowledged: list[str] = []

    def is_done() -> bool:
        key = f"{LOAD_PREFIX}{time.time_ns()}"
        put = f"ETCDCTL_ENDPOINTS={urls} etcdctl put {key} {key}"
        if not site.operator.attempt(f". petcd-tls/etcdctl.env; {put}").returncode:
            acknowledged.append(key)
            return len(acknowledged) == _OLD_WRITES
        return any(not host.attempt(_HAS_EXITED).returncode for host in lost.values())

    wait_until(is_done, "the old members neither serve nor exit", timeout_s=300, interval_s=1)
    with (site.cluster.shared / "acknowledged").open("a") as record:
        record.writelines(f"{key}\n" for key in acknowledged)
    return len(acknowledged)


def _continue(site: Site, command: str, lost: dict[str, Host], writes: int) -> bool:
    """Follows a refusal. Returns False if the old cluster stays, because nothing replaced it."""
    refused = Rollout(site, f"{command} --yes")
    if not refused.wait() and not writes:
        return True
    assert refused.wait() == 1, f"{command} has ignored the old cluster:\n{refused.output}"
    if "needs no recovery" in refused.output:
        [undo] = re.findall(r"`(petcd init --rebuild \S+)`", refused.output)
        site.run(site.operator, undo)
        return False
    for name, host in lost.items():
        pattern = rf"{name} \({host.address}\) has (\d+) later writes"
        counts = re.findall(pattern, refused.output)
        assert int(counts[0] if counts else 0) >= writes, refused.output
    lines = re.findall(r"(?m)^  (\S.*)", refused.output)
    site.run(site.operator, "\n".join(line for line in lines if "ssh " in line))
    flag = re.findall(r"--discard-writes [\d.,]+\d", refused.output)[0]
    admin.recover(site, f"{command} {flag}")
    # The comparison exits with code 1 for a difference.
    loads = [line + " || [ $? = 1 ]" * line.startswith("petcd diff") for line in lines]
    site.run(site.operator, "\n".join(line for line in loads if "ssh " not in line))
    return True
