"""The loss of a quorum or of all hosts, and the manual's remedy. Each step begins healthy."""

import re

from faults.lifecycle import admin, operations, verdict
from faults.lifecycle.site import LOAD_INTERVAL_S, Site, substituted
from testkit.hosts import manual

_QUORUM, _BACKUP = "Recover from a lost quorum", "Restore from the backup"
_COMMANDS_MAX = 3
_BY_HAND = "disaster-recovery.md"


def lose_quorum(site: Site) -> None:
    """Loses two machines, whose successors have the same addresses."""
    _, recover = admin.commands(_QUORUM)
    admin.expect_refusal(site, recover, "needs no recovery")
    lost = power_off_two(site)
    admin.expect_refusal(site, recover, "petcd init --retire")
    for name in lost:
        site.replace_machine(site.members[name])
    admin.recover(site, recover)


def lose_quorum_and_addresses(site: Site) -> None:
    """Loses two machines. Needs two free hosts."""
    lost = power_off_two(site)
    admin.expect_refusal(site, admin.APPLY, "petcd apply --recover")
    names = {"m2,m3": ",".join(lost), "m4=10.0.0.4,m5=10.0.0.5": new_members(site, 2)}
    dead = [site.members.pop(name) for name in lost]
    describe, recover = admin.commands(_QUORUM, names, limit=_COMMANDS_MAX)
    site.run(site.operator, describe)
    admin.recover(site, recover)
    for host in dead:
        site.replace_machine(host)


def lose_quorum_and_recover_by_hand(site: Site) -> None:
    """The new members wait while the survivor recovers."""
    lost = power_off_two(site)
    admin.expect_failure(site, _replace_all(site, lost), "has no quorum", "petcd apply --recover")
    recover, join = manual.blocks("Recover a survivor by hand", _BY_HAND)
    survivors = [name for name in site.members if name not in lost]
    chosen = site.rng.choice(survivors)
    ended = site.attempt(site.members[chosen], recover.script)
    if ended.returncode:
        better = re.search(r"(\w+) has a more recent log", ended.stdout)
        assert better, ended.stdout
        site.run_block(recover, chosen=(chosen := better[1]))
    for name in survivors:
        if name != chosen:
            site.run(site.members[name], join.script)


def lose_all_machines(site: Site) -> None:
    """Only the shared backup survives. The load pauses, because a backup lags by two seconds."""
    site.cluster.stop_load()
    assert not verdict.backup_problems(site, site.members[site.pick()[0]])
    for host in site.members.values():
        host.power_off()
    _replace_all(site, list(site.members))
    *_, recover = admin.commands(_BACKUP, limit=_COMMANDS_MAX)
    admin.recover(site, substituted(recover, {"--backup-dir /var/tmp/backup-copy ": ""}))
    site.cluster.start_load("app", LOAD_INTERVAL_S)


def lose_all_machines_and_addresses(site: Site) -> None:
    """Only a copy of the backup on the admin machine survives. Needs three free hosts."""
    _copy_backup_and_power_off(site)
    site.operator.run("rm -rf backup-copy; cp -r /mnt/other-site backup-copy")
    lost, first = list(site.members), site.free_hosts[0]
    names = {
        "m1,m2,m3": ",".join(lost),
        "10.0.0.4:": f"{first.address}:",
        "m4=10.0.0.4,m5=10.0.0.5,m6=10.0.0.6": new_members(site, 3),
    }
    dead = [site.members.pop(name) for name in lost]
    describe, copy, recover = admin.commands(_BACKUP, names, limit=_COMMANDS_MAX)
    site.run(site.operator, describe)
    admin.expect_refusal(site, recover, "no member's host has data, or a backup in")
    site.run(site.operator, copy)
    admin.recover(site, recover)
    site.cluster.start_load("app", LOAD_INTERVAL_S)
    for host in dead:
        site.replace_machine(host)


def lose_all_machines_and_restore_by_hand(site: Site) -> None:
    """Only a backup at another site survives, so no host shows that a cluster has existed."""
    _copy_backup_and_power_off(site)
    command = _replace_all(site, list(site.members))
    for directory in "first-copy", "petcd-tls":
        admin.expect_failure(site, f"{command} {directory}", "not creating an empty cluster")
        for name in site.members:
            assert site.unit(name, "ActiveState") != "active", f"{name} serves without its data"
    site.members[site.pick()[0]].run(f"cp -a /mnt/other-site/. {site.layout.backup_dir}")
    operations.restore(site)
    site.cluster.start_load("app", LOAD_INTERVAL_S)


def power_off_two(site: Site) -> list[str]:
    lost = site.pick(2)
    for name in lost:
        site.cluster.wait_for_write()  # After the first loss, every survivor has every write.
        site.members[name].power_off()
    return lost


def _copy_backup_and_power_off(site: Site) -> None:
    site.cluster.stop_load()
    source, backup_dir = site.members[site.pick()[0]], site.layout.backup_dir
    assert not verdict.backup_problems(site, source)
    source.run(f"systemctl stop etcd; rm -rf /mnt/other-site; cp -a {backup_dir} /mnt/other-site")
    for host in site.members.values():
        host.power_off()


def new_members(site: Site, count: int) -> str:
    return ",".join(operations.new_member(site, host) for host in site.free_hosts[:count])


def _replace_all(site: Site, names: list[str]) -> str:
    """Provides new machines, and returns the manual's command that installs them."""
    for name in names:
        site.replace_machine(site.members[name])
    return admin.commands("Replace a host", limit=1)[0]
