"""An admin's mistakes. None may stop the writes, and one `petcd apply` must repair each."""

import contextlib
import functools
import time
from collections.abc import Iterator
from itertools import pairwise

from faults.lifecycle import admin, operations
from faults.lifecycle.admin import APPLY
from faults.lifecycle.rollout import Rollout
from faults.lifecycle.site import Site, Step
from testkit.hosts.production import LOAD_PREFIX

LONGEST_PAUSE_S = 30.0
"""The longest accepted time between two writes: some elections and timeouts on a busy machine."""
_COPY = "rm -rf copy; cp -r petcd-tls copy"
_WRONG_VALUES = (
    "quota-backend-bytes=8",
    "max-request-bytes=2",
    "listen-metrics-urls=http://127.0.0.1:22",  # sshd has this port.
    "listen-metrics-urls=http://10.0.0.1:2381",  # Only one host has this address.
    "log-outputs=/run/missing/etcd.log",  # No installation creates a directory in /run.
    "peer-cert-allowed-cn=nobody",
)
_NEEDED_FILES = ("server.pem", "peer.pem", "ca.pem", "peer-ca.pem", "etcd.yaml")


@contextlib.contextmanager
def continuous_writes(site: Site) -> Iterator[None]:
    """Fails if the load pauses for longer than LONGEST_PAUSE_S."""
    first, started_ns = len(site.cluster.acknowledged()), time.time_ns()
    yield
    site.cluster.wait_for_write()
    keys = site.cluster.acknowledged()[first:]
    times_ns = [started_ns, *(int(key.removeprefix(LOAD_PREFIX)) for key in keys)]
    pause_s = max(later - earlier for earlier, later in pairwise(times_ns)) / 1e9
    site.note(f"longest pause of the writes: {pause_s:.1f} s")
    assert pause_s <= LONGEST_PAUSE_S, f"no write succeeded for {pause_s:.0f} s"


def _mistake(make: Step) -> Step:
    """Adds the checks that all mistakes share. `make` ends with the right description."""

    @functools.wraps(make)
    def step(site: Site) -> None:
        with continuous_writes(site):
            make(site)
            site.cluster.wait_for_write()
            if "nothing to change" not in admin.apply(site):
                admin.expect_no_change(site)

    return step


@_mistake
def apply_stale_copy(site: Site) -> None:
    """Applies the copy that the manual says to keep, before and after a renewal in that copy."""
    site.run(site.operator, _COPY)
    site.quota = admin.change_quota(site)
    admin.apply(site)
    admin.expect_refusal(site, f"{APPLY} copy", "is outdated", "quota-backend-bytes")
    renew, _ = admin.commands("Renew certificates")
    site.run(site.operator, f"{renew} copy")
    admin.expect_refusal(site, f"{APPLY} copy", "has diverged", "quota-backend-bytes")
    [name] = site.pick()
    site.expect_refusal(site.operator, site.install_line(name, "copy"), "has diverged")


@_mistake
def apply_during_rollout(site: Site) -> None:
    """A second admin applies another change during the first admin's rollout, and after it."""
    site.run(site.operator, _COPY)
    admin.change_quota(site, "copy")
    site.quota = admin.change_quota(site)
    first = Rollout(site, f"{APPLY} --yes")
    assert next(first.steps(), None), first.output
    admin.expect_failure(site, f"{APPLY} copy", "another petcd apply")
    assert not first.wait(), first.output
    admin.expect_refusal(site, f"{APPLY} copy", "has diverged", "quota-backend-bytes")


@_mistake
def apply_at_once(site: Site) -> None:
    """Two admins start different changes at the same moment. At most one of them succeeds."""
    site.run(site.operator, _COPY)
    quotas = {each: admin.change_quota(site, each) for each in site.shuffled(["copy", "petcd-tls"])}
    rollouts = {each: Rollout(site, f"{APPLY} {each} --yes") for each in quotas}
    winners = [each for each, rollout in rollouts.items() if not rollout.wait()]
    assert len(winners) <= 1, "both rollouts have succeeded"
    site.quota = quotas[winners[0] if winners else "petcd-tls"]
    if winners == ["copy"]:
        site.run(site.operator, operations.rebuild_commands(site)[0])


@_mistake
def set_wrong_value(site: Site) -> None:
    for setting in site.rng.sample(_WRONG_VALUES, 2):
        _try_wrong_value(site, setting)


@_mistake
def set_every_wrong_value(site: Site) -> None:
    for setting in _WRONG_VALUES:
        _try_wrong_value(site, setting)


def _try_wrong_value(site: Site, setting: str) -> None:
    """`petcd init` or `petcd apply` must fail, and every member must then take writes."""
    if site.attempt(site.operator, admin.setting_command(setting)).returncode:
        return
    admin.expect_failure(site, APPLY)
    flag = setting.partition("=")[0]
    for name, host in site.members.items():
        assert site.unit(name, "ActiveState") == "active", f"{setting} has left {name} down"
        endpoint = f"ETCDCTL_ENDPOINTS=https://{host.address}:2379"
        site.run(site.operator, f". petcd-tls/etcdctl.env; {endpoint} etcdctl put probe {name}")
        if host.address not in setting:
            settings = host.run(f"tr -d \\'\\\" < /etc/etcd/{name}/etcd.yaml").splitlines()
            assert setting.replace("=", ": ") not in settings, f"{name} has kept {setting}"
    previous = site.quota if flag == "quota-backend-bytes" else None
    site.run(site.operator, admin.setting_command(f"{flag}={previous or ''}"))


@_mistake
def lose_file(site: Site) -> None:
    """Files are missing on the admin machine, which must not change the cluster, and on a host."""
    [name], file = site.pick(), site.rng.choice(_NEEDED_FILES)
    for path in f"members/{name}/{file}", f"members/{name}", "backup.key":
        site.run(site.operator, f"mv petcd-tls/{path} mislaid")
        admin.expect_refusal(site, APPLY, "missing", path)
        site.run(site.operator, f"mv -T mislaid petcd-tls/{path}")
    site.run(site.members[name], f"rm /etc/etcd/{name}/{site.rng.choice(_NEEDED_FILES)}")


@_mistake
def apply_while_host_is_down(site: Site) -> None:
    """With three or four members, any restart would cost the quorum."""
    [name] = site.pick()
    site.members[name].power_off()
    site.quota = admin.change_quota(site)
    admin.expect_refusal(site, APPLY, f"cannot reach.*({name}|{site.members[name].address})")
    site.cluster.wait_for_write()
    site.members[name].power_on()


@_mistake
def apply_while_link_is_broken(site: Site) -> None:
    """Of three members, two followers cannot reach each other, so the leader must not restart."""
    leader, one, other = site.pick(3)
    member_id = f"$(etcdctl member list | grep ', {leader},' | cut -d, -f1)"
    site.operator.wait_for(f". petcd-tls/etcdctl.env; etcdctl move-leader {member_id}")
    address = site.members[other].address
    site.members[one].filter_packets(f"input ip saddr {address} drop")
    site.quota = admin.change_quota(site)
    admin.expect_refusal(site, APPLY, f"link between ({one} and {other}|{other} and {one})")
    site.members[one].filter_packets()


@_mistake
def add_host_behind_firewall(site: Site) -> None:
    """The new host rejects its peer port, which looks like a port without a listener."""
    host = site.free_hosts[0]
    describe, apply = admin.commands(
        "Add a host", {"m4=10.0.0.4": operations.new_member(site, host)}
    )
    host.filter_packets("input tcp dport 2380 reject")
    site.run(site.operator, describe)
    admin.expect_refusal(site, apply, r"cannot connect to m\d+ at https://.*:2380")
    host.filter_packets()
    admin.apply(site, apply)


@_mistake
def retire_wrong_host(site: Site) -> None:
    """Of three members, one is down. The admin retires another one, and takes that back."""
    down, name = site.pick(2)
    site.members[down].power_off()
    retire, apply = admin.commands("Retire a host", {"m4": name})
    site.run(site.operator, retire)
    admin.expect_refusal(site, apply, "cannot reach")
    site.members[down].power_on()
    add, _ = admin.commands("Add a host", {"m4=10.0.0.4": f"{name}={site.members[name].address}"})
    site.run(site.operator, add)


@_mistake
def interrupt_change(site: Site) -> None:
    site.quota = admin.change_quota(site)
    with site.interrupting(1.0):
        admin.apply(site)


def interrupted(operation: Step) -> Step:
    """Returns `operation` with an interruption at every step of its rollouts."""

    def step(site: Site) -> None:
        writes = continuous_writes(site) if site.cluster.has_load else contextlib.nullcontext()
        with writes, site.interrupting(1.0):
            operation(site)
        admin.expect_no_change(site)

    step.__name__ = f"interrupted_{operation.__name__}"
    return step


def interrupted_recovery(disaster: Step) -> Step:
    """Returns `disaster` with an interruption at every step of its recovery."""

    def step(site: Site) -> None:
        with site.interrupting(1.0):
            disaster(site)

    step.__name__ = f"interrupted_{disaster.__name__}"
    return step


@_mistake
def omit_confirmation(site: Site) -> None:
    """Only the answer "y" on a terminal starts a rollout. The admin's files are not private."""
    site.run(site.operator, admin.commands("Renew certificates")[0])
    site.run(site.operator, "chmod -R a+rX petcd-tls")
    before, on_terminal = admin.host_states(site), f"script -qec '{APPLY}' /dev/null"
    assert "server.pem" in site.run(site.operator, f"{APPLY} --dry-run")
    site.expect_refusal(site.operator, f"echo y | {APPLY}", "no terminal")
    site.expect_refusal(site.operator, f"echo n | {on_terminal}", "server.pem")
    assert admin.host_states(site) == before, "a host has changed without a confirmation"
    site.run(site.operator, f"echo y | {on_terminal}")
    operations.check_certificates(site)
