"""What goes wrong on hosts, and the manual's remedy. Each step begins with a healthy cluster."""

import re
import time

from faults.lifecycle import admin, operations, verdict
from faults.lifecycle.site import BACKUP_VOLUME, DATA_VOLUME, LOAD_INTERVAL_S, Site, substituted
from testkit.hosts import manual
from testkit.hosts.host import Host

_NO_CLUSTER_S = 15.0
"""How long members without data are watched. A bootstrap would take one election."""


def reboot(site: Site) -> None:
    site.reboot(site.pick())


def kill(site: Site) -> None:
    site.kill(site.pick(site.rng.randint(1, len(site.members))))


def cut_power(site: Site) -> None:
    site.cut_power(site.pick(site.rng.randint(1, len(site.members))))


def hang_up(site: Site) -> None:
    [name] = site.pick()
    pid = site.unit(name, "MainPID")
    site.run(site.members[name], f"kill -HUP {pid}")
    site.members[name].wait_for(f"journalctl -b _PID={pid} | grep 'received SIGHUP'")
    assert site.unit(name, "MainPID") == pid, "SIGHUP has ended the member"


# -- lost data -------------------------------------------------------------------------------------


def delete_data(site: Site) -> None:
    """Deletes a running member's data. The member replaces itself without any command."""
    [name] = site.pick()
    parent = DATA_VOLUME if site.layout.has_data_volume else "/var/lib/etcd"
    site.run(site.members[name], f"cd {parent}; mv {name}.etcd lost; rm -r lost")
    site.members[name].wait_for("! systemctl is-active etcd")


def lose_data_volume(site: Site) -> None:
    [name] = site.pick()
    host = site.members[name]
    host.power_off()
    site.volumes[host.name][DATA_VOLUME].replace()
    host.power_on()
    _reinstall(site, name)


def replace_machine(site: Site) -> None:
    [name] = site.pick()
    site.replace_machine(site.members[name])
    _reinstall(site, name)


def _reinstall(site: Site, name: str) -> None:
    """Follows the manual, or repeats the command that creates a cluster, which must only join."""
    if site.rng.random() < 0.25 and site.has_package(site.members[name]):
        line = f"{site.install_line(name)} --new-cluster"
        assert "the member joins it" in site.run(site.operator, line)
    else:
        admin.follow(site, "Replace a host", limit=1)


def move_to_another_address(site: Site) -> None:
    """Retires a dead host, and adds another host."""
    if not site.free_hosts:
        operations.retire_host(site)
    [new] = site.free_hosts
    [name] = site.pick()
    dead = site.members.pop(name)
    dead.power_off()
    [describe] = re.findall(r"`(petcd init .*?)`", manual.section("Replace a host"))
    names = {"m4=10.0.0.4": operations.new_member(site, new), "--retire m3": f"--retire {name}"}
    site.run(site.operator, substituted(describe, names))
    admin.follow(site, "Replace a host", limit=1)
    site.replace_machine(dead)


def lose_quorum(site: Site, *, replaces_first: bool = False) -> None:
    """Loses two machines. With `replaces_first`, new members wait while the survivor recovers."""
    lost = site.pick(2)
    for name in lost:
        site.cluster.wait_for_write()  # After the first loss, every survivor has every write.
        site.members[name].power_off()
    survivors = [name for name in site.members if name not in lost]
    if replaces_first:
        admin.expect_failure(site, _replace_all(site, lost), "has no quorum", "petcd recover")
    recover, join = manual.blocks("Recover from a lost quorum")
    chosen = site.rng.choice(survivors)
    ended = site.attempt(site.members[chosen], recover.script)
    if ended.returncode:
        better = re.search(r"(\w+) has a more recent log", ended.stdout)
        assert better, ended.stdout
        site.run_block(recover, chosen=(chosen := better[1]))
    if not replaces_first:
        admin.apply(site, _replace_all(site, lost))
    site.run_block(join, chosen=chosen)


def lose_quorum_and_replace_first(site: Site) -> None:
    lose_quorum(site, replaces_first=True)


def lose_all_machines(site: Site) -> None:
    """Only the shared backup survives. The load pauses, because a backup lags by two seconds."""
    site.cluster.stop_load()
    assert not verdict.backup_problems(site, site.members[site.pick()[0]])
    for host in site.members.values():
        host.power_off()
    _expect_no_new_cluster(site, _replace_all(site, list(site.members)))
    operations.restore(site)
    site.cluster.start_load("app", LOAD_INTERVAL_S)


def lose_all_machines_and_backups(site: Site) -> None:
    """Only a backup at another site survives, so no host shows that a cluster has existed."""
    site.cluster.stop_load()
    source, backup_dir = site.members[site.pick()[0]], site.layout.backup_dir
    assert not verdict.backup_problems(site, source)
    source.run(f"systemctl stop etcd; rm -rf /mnt/other-site; cp -a {backup_dir} /mnt/other-site")
    for host in site.members.values():
        host.power_off()
    command = _replace_all(site, list(site.members))
    for directory in "first-copy", "petcd-tls":
        _expect_no_new_cluster(site, f"{command} {directory}")
    source.run(f"cp -a /mnt/other-site/. {backup_dir}")
    operations.restore(site)
    site.cluster.start_load("app", LOAD_INTERVAL_S)


def _expect_no_new_cluster(site: Site, command: str) -> None:
    admin.expect_failure(site, command, "not creating an empty cluster", "petcd backup restore")
    for name in site.members:
        assert site.unit(name, "ActiveState") != "active", f"{name} serves without its data"


def _replace_all(site: Site, names: list[str]) -> str:
    """Provides new machines, and returns the manual's command that installs them."""
    for name in names:
        site.replace_machine(site.members[name])
    return admin.commands("Replace a host", limit=1)[0]


# -- volumes ---------------------------------------------------------------------------------------


def delay_volumes(site: Site) -> None:
    """Boots all hosts without their data volumes. Some mounts time out."""
    for host in site.members.values():
        site.volumes[host.name][DATA_VOLUME].detach()
        _reboot_with_writable_mount_point(site, host)
    site.wait_for_status(list(site.members), f"waiting for the volume at {DATA_VOLUME};")
    for name, host in site.members.items():
        assert not host.run(f"ls {DATA_VOLUME}"), f"{name} has written into the mount point"
        host.run("systemctl stop disk@data_etcd.service")
        site.volumes[host.name][DATA_VOLUME].attach()
        site.run(host, re.findall(r"run `(.*?)`", site.unit(name, "StatusText"))[0])


def unlist_volumes(site: Site) -> None:
    """Boots all hosts without data volumes that no fstab lists. No empty cluster may serve."""
    for host in site.members.values():
        _unlist(site, host)
    site.wait_for_status(list(site.members), "^joining: ")
    admin.expect_failure(site, admin.APPLY)
    time.sleep(_NO_CLUSTER_S)
    for name in site.members:
        assert site.unit(name, "ActiveState") == "activating", f"{name} serves without its data"
    for host in site.members.values():
        _relist(site, host)


def unlist_one_volume(site: Site) -> None:
    """One member replaces itself in the bare mount point, which its volume then covers."""
    [name] = site.pick()
    _unlist(site, host := site.members[name])
    site.wait_for_status([name], "^serving")
    _relist(site, host)
    host.wait_for("! systemctl is-active etcd")


def _unlist(site: Site, host: Host) -> None:
    site.run(host, "sed -i /data_etcd/s/^/#/ /etc/fstab")
    _reboot_with_writable_mount_point(site, host)


def _relist(site: Site, host: Host) -> None:
    site.run(host, f"sed -i /data_etcd/s/^#// /etc/fstab; mount {DATA_VOLUME}")


def _reboot_with_writable_mount_point(site: Site, host: Host) -> None:
    bare = f"/run/bare{DATA_VOLUME}"
    host.run(f"mount -m --bind --make-private / /run/bare; rm -rf {bare}/*; chown etcd {bare}")
    site.note(f"rebooting {host.name}")
    host.reboot()


# -- the unit --------------------------------------------------------------------------------------


def boot_without_quorum(site: Site) -> None:
    name, *others = site.pick(len(site.members))
    for other in others:
        site.run(site.members[other], "systemctl stop etcd")
    site.members[name].reboot()
    site.members[name].wait_for("systemctl is-active multi-user.target")
    site.wait_for_status([name], "^waiting: no leader; not connected to")
    for other in others:
        site.run(site.members[other], "systemctl start --no-block etcd")


def set_bad_value(site: Site) -> None:
    """`petcd init` rejects the value. On a host, the value makes the unit fail with the cause."""
    [name], script = site.pick(), admin.setting_command("quota-backend-bytes=8GB")
    site.expect_refusal(site.operator, script, "the member would not start")
    host, path = site.members[name], f"/etc/etcd/{name}/etcd.yaml"
    site.run(host, f"echo quota-backend-bytes: 8GB >> {path}")
    site.expect_refusal(host, "systemctl restart etcd", "failed")
    assert "etcd.service" in site.run(host, "systemctl --failed")
    site.expect_refusal(host, "systemctl status --lines=0 etcd", "quota-backend-bytes")
    host.wait_for("journalctl -b -u etcd -p warning | grep quota-backend-bytes")
    site.run(host, f"sed -i /8GB/d {path}; systemctl start etcd")


def harden_without_backup_directory(site: Site) -> None:
    """Adds the manual's strict drop-in while the backup directory is missing."""
    [block], [name] = manual.blocks("Hardening", "deployment.md", "ini"), site.pick()
    host, parent = site.members[name], site.layout.backup_dir.removesuffix("/etcd")
    drop_in = substituted(block.script, {"-/backup": f"-{parent}"})
    host.write("/etc/systemd/system/etcd.service.d/override.conf", drop_in)
    if site.layout.has_shared_backup:
        site.volumes[host.name][BACKUP_VOLUME].detach()
        site.reboot([name])
        site.run(site.operator, site.install_line(name))
        assert not host.run(f"ls {BACKUP_VOLUME}"), f"{name} has written into the mount point"
        host.run("systemctl stop disk@backup.service")
        site.volumes[host.name][BACKUP_VOLUME].attach()
        [mount] = re.findall(r"`(mount PATH)`", manual.section("Volumes", "deployment.md"))
        site.run(host, mount.replace("PATH", BACKUP_VOLUME))
    else:
        site.run(host, f"systemctl stop etcd; rm -r {site.layout.backup_dir}")
        site.reboot([name])
        assert "`petcd install` recreates" in manual.section("Volumes", "deployment.md")
        site.run(site.operator, site.install_line(name))
