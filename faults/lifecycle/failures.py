"""What goes wrong on hosts, and the manual's remedy. Each step begins with a healthy cluster."""

import re
import time

from faults.lifecycle import admin, operations
from faults.lifecycle.site import BACKUP_VOLUME, DATA_VOLUME, Site, substituted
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
    [describe] = re.findall(r"`(petcd init --retire .*?)`", manual.section("Replace a host"))
    names = {"m4=10.0.0.4": operations.new_member(site, new), "--retire m3": f"--retire {name}"}
    site.run(site.operator, substituted(describe, names))
    admin.follow(site, "Replace a host", limit=1)
    site.replace_machine(dead)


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
