"""The systemd unit and the .deb's scripts, on hosts with a real systemd.

The tests of the unit share two hosts, and each test begins with members that have no data.
"""

import re
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from devtools.packaging.development import current_deb, previous_deb
from testkit.hosts.host import Host
from testkit.hosts.image import DEBIAN_ETCD
from testkit.releases import LAST_RELEASE
from tests.support.tools.real_hosts import real_hosts

pytestmark = pytest.mark.timeout(1200)  # The first test may have to build the image.

MANUAL = Path(__file__).resolve().parents[2] / "docs/operating/deployment.md"
SETTINGS = "/etc/etcd/etcd.conf"
DROP_INS = "/etc/systemd/system/etcd.service.d"
GET = "etcdctl --command-timeout=60s get --print-value-only"
PUT = "etcdctl --command-timeout=60s put"


@pytest.fixture(scope="module")
def hosts(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[Host]]:
    with real_hosts(tmp_path_factory.mktemp("unit"), 2) as found:
        for host in found.values():
            host.install(current_deb())
        yield list(found.values())


def reset(host: Host) -> Host:
    host.run(
        f"systemctl stop etcd; rm -rf /var/lib/etcd/* {DROP_INS}; systemctl enable etcd\n"
        f"cp /usr/share/petcd/etcd.conf {SETTINGS}; journalctl --rotate --vacuum-time=1us"
    )
    return host


@pytest.fixture
def host(hosts: list[Host]) -> Host:
    return reset(hosts[0])


@pytest.fixture
def pair(hosts: list[Host]) -> list[Host]:
    """A running cluster of two members."""
    for each in hosts:
        reset(each).run(
            "petcd render files h1=10.0.0.1 h2=10.0.0.2\n"
            f"cp files/{each.name}/etcd.conf {SETTINGS}; systemctl start --no-block etcd"
        )
    hosts[0].run(f"systemctl start etcd; {PUT} kept here")
    hosts[1].run("systemctl start etcd")
    return hosts


@pytest.fixture
def new_host(tmp_path: Path) -> Iterator[Host]:
    """A host without petcd."""
    with real_hosts(tmp_path, 1) as found:
        yield found["h1"]


def configure(host: Host, *lines: str) -> None:
    host.run(f"cat >> {SETTINGS}", stdin="".join(f"{line}\n" for line in lines))


def unit(host: Host, name: str) -> str:
    return host.run(f"systemctl show --value --property={name} etcd").strip()


def wait_for_unit(host: Host, name: str, pattern: str) -> None:
    host.wait_for(
        f"systemctl show --value --property={name} etcd | tee >(cat >&2) | grep '{pattern}'"
    )


def journal(host: Host, priority: str) -> str:
    return host.run(f"journalctl --sync; journalctl -q -b -u etcd -o cat -p {priority}")


def use_strict_drop_in(host: Host) -> None:
    [drop_in] = re.findall(r"```ini\n(.*?ProtectSystem=strict.*?)```", MANUAL.read_text(), re.S)
    host.write(f"{DROP_INS}/strict.conf", drop_in)
    host.run("systemctl daemon-reload")


def test_a_member_waits_for_its_late_volumes_but_not_for_the_backups(host: Host) -> None:
    data, wal, backup = (host.add_volume(path) for path in ("/data/etcd", "/wal", "/backup"))
    host.run("install -d -o etcd /data/etcd /wal/etcd /backup")
    host.write("/etc/etcd/etcd.yaml", "data-dir: /data/etcd\nwal-dir: /wal/etcd\n")
    configure(host, "ETCD_CONFIG_FILE=/etc/etcd/etcd.yaml", "ETCD_BACKUP_DIR=/backup/etcd")
    host.run(f"systemctl start etcd; {PUT} kept here; systemctl stop etcd")
    # Nothing but the wait keeps the member from writing into the mount points.
    host.run("umount /data/etcd /wal /backup; chown etcd /data/etcd /wal /backup")
    for volume in (data, wal, backup):
        volume.detach()
    use_strict_drop_in(host)  # binds /data/etcd and /backup onto themselves
    host.reboot()

    host.wait_for("systemctl is-active multi-user.target")
    for volume, path in ((data, "/data/etcd"), (wal, "/wal")):
        wait_for_unit(host, "StatusText", f"waiting for the volume at {path};")
        assert unit(host, "ActiveState") == "activating" and host.run(f"ls {path}") == ""
        volume.attach()
        host.run(f"systemctl start {path}")  # On a slow machine, the mount has timed out.
    assert host.run(f"systemctl start etcd; {GET} kept") == "here\n"
    host.wait_for("journalctl -u etcd -p warning | grep 'volume is not mounted'")
    assert host.run("ls /backup") == ""

    shutil.rmtree(backup.files / "etcd", ignore_errors=True)  # The first run may have written none.
    backup.attach()
    host.run("systemctl start /backup")
    host.wait_for("petcd backup verify /backup/etcd")
    assert unit(host, "NRestarts") == "0"


def test_a_late_volume_at_the_default_path_holds_back_the_unit(new_host: Host) -> None:
    host = new_host
    volume = host.add_volume("/var/lib/etcd")
    host.install(current_deb())
    host.run(f"systemctl enable --now etcd; {PUT} kept here")
    volume.detach()
    host.reboot()
    host.wait_for("systemctl is-active multi-user.target")
    assert unit(host, "MainPID") == "0" and host.run("ls /var/lib/etcd") == ""
    host.run("systemctl kill --signal=KILL disk@var_lib_etcd.service")  # as a timeout would
    host.wait_for("systemctl status etcd | grep 'Dependency failed' || [ ${PIPESTATUS[1]} = 0 ]")
    volume.attach()
    assert host.run(f"mount /var/lib/etcd; systemctl start etcd; {GET} kept") == "here\n"


def test_an_unused_fstab_entry_delays_nothing_until_its_volume_has_been_used(host: Host) -> None:
    configure(host, "ETCD_DATA_DIR=/own/data", "ETCD_BACKUP_DIR=/own/backup")
    host.run(f"install -d -o etcd /own; systemctl start etcd; {PUT} kept old")
    host.wait_for("petcd backup list")
    host.run("echo /.disks/own /own none bind,noauto >> /etc/fstab; systemctl restart etcd")
    host.run(f"{PUT} other key")
    host.wait_for("petcd backup list /own/backup | grep ' 3 |'")
    assert "volume" not in journal(host, "warning")

    host.run("systemctl stop etcd; cp -a /own /.disks; mount /own; systemctl start etcd")
    host.run(f"{PUT} kept new")
    host.reboot()
    wait_for_unit(host, "StatusText", "waiting for the volume at /own;")
    assert host.run(f"mount /own; systemctl start etcd; {GET} kept") == "new\n"


def test_the_strict_drop_in_needs_no_backup_directory(host: Host) -> None:
    host.run("sed -i /backup/d /etc/fstab; ! mountpoint -q /backup || umount /backup")
    host.run("rm -rf /backup; mkdir -p /data/etcd")
    configure(host, "ETCD_BACKUP_DIR=/backup/etcd")
    use_strict_drop_in(host)
    host.run(f"systemctl start etcd; {PUT} key value")


def test_a_member_without_a_quorum_says_so_and_does_not_hold_up_the_boot(pair: list[Host]) -> None:
    first, second = pair
    wait_for_unit(first, "StatusText", "serving clients")
    second.run("systemctl stop etcd")
    wait_for_unit(first, "StatusText", "no leader; not connected to h2")
    first.reboot()
    first.wait_for("systemctl is-active multi-user.target")
    wait_for_unit(first, "StatusText", "waiting: no leader; not connected to h2")
    assert first.attempt("timeout 1 systemctl start etcd").returncode == 124

    second.run("systemctl start etcd")
    assert first.run(f"systemctl start etcd; {GET} kept") == "here\n"
    first.reboot()
    assert "closed etcd server" in first.run("journalctl -b -1 -u etcd")


@pytest.mark.parametrize("settings", ["", "ETCD_JOIN=http://10.0.0.1:2379"], ids=["static", "join"])
def test_a_removed_member_is_not_restarted_after_a_reboot(pair: list[Host], settings: str) -> None:
    first, second = pair
    configure(second, settings)
    member_id = first.run("etcdctl member list | grep h2 | cut -d, -f1").strip()
    first.wait_for(f"etcdctl member remove {member_id}")
    wait_for_unit(second, "ActiveState", "inactive")
    second.reboot()
    wait_for_unit(second, "ActiveState", "failed")
    assert "removed from the cluster" in unit(second, "StatusText")
    assert "removed from the cluster" in journal(second, "err")
    if settings:
        assert second.attempt("rm -r /var/lib/etcd/*; systemctl start etcd").returncode == 1
        assert unit(second, "ActiveState") == "failed"


@pytest.mark.parametrize(
    ("setting", "cause"),
    [
        ("ETCD_QUOTA_BACKEND_BYTES=8GB", 'invalid value "8GB"'),
        ("ETCD_NAME=other", 'find local name "other"'),
    ],
    ids=["value", "name"],
)
def test_a_bad_setting_ends_as_a_failed_unit_that_shows_the_cause(
    host: Host, setting: str, cause: str
) -> None:
    configure(host, setting)
    assert host.attempt("systemctl start etcd").returncode == 1
    assert "etcd.service" in host.run("systemctl --failed")
    assert re.search(f"Status: .*{cause}", host.attempt("systemctl status etcd").stdout)
    assert cause in journal(host, "crit").replace("\\", "")


def test_an_error_that_can_pass_is_retried(host: Host) -> None:
    configure(host, "ETCD_CONFIG_FILE=/etc/etcd/late.yaml")
    host.attempt("systemctl start etcd")
    wait_for_unit(host, "StatusText", "late.yaml: no such file")
    host.write("/etc/etcd/late.yaml", "name: late\n")
    wait_for_unit(host, "SubState", "running")


def test_sighup_is_logged_and_log_lines_have_their_priorities(host: Host) -> None:
    configure(host, "ETCD_UNKNOWN=1")
    host.run("systemctl start etcd")
    pid = unit(host, "MainPID")
    host.run("systemctl kill --signal=HUP etcd")
    host.wait_for("journalctl -u etcd | grep 'received SIGHUP'")
    assert host.run(f"{PUT} key value") == "OK\n" and unit(host, "MainPID") == pid
    warnings = journal(host, "warning").splitlines()
    assert warnings and all(line.startswith('{"level":"warn"') for line in warnings)


def test_an_upgrade_asks_nothing_and_keeps_the_settings(new_host: Host) -> None:
    host = new_host
    host.install(previous_deb())
    configure(host, "ETCD_DATA_DIR=/var/lib/etcd/mine")
    settings = host.run(f"cat {SETTINGS}")
    assert LAST_RELEASE in host.run(f"etcd --version; systemctl enable --now etcd; {PUT} kept here")
    pid = unit(host, "MainPID")

    host.install(current_deb())
    assert host.run(f"cat {SETTINGS}; systemctl is-enabled etcd") == f"{settings}enabled\n"
    wait_for_unit(host, "StatusText", "serving clients")
    assert host.run(f"{GET} kept") == "here\n" and unit(host, "MainPID") != pid
    host.run("test ! -e /usr/lib/petcd/lib/python3.11; dpkg --purge python3 python3.11")
    assert host.run(f"systemctl restart etcd; {GET} kept") == "here\n"


# By case: the files that configure Debian's etcd, and the name of its member.
DEBIAN_SETUPS = {
    "defaults": ({}, "h1"),
    "config-file": (
        {
            "/etc/default/etcd": 'DAEMON_ARGS="--config-file /etc/etcd.yaml"\n',
            "/etc/etcd.yaml": "name: from-file\ndata-dir: /var/lib/etcd/from-file\n"
            "enable-grpc-gateway: false\n",
        },
        "from-file",
    ),
    "drop-in": (
        {
            "/etc/default/etcd": "ETCD_NAME='mine'\n",
            f"{DROP_INS}/own.conf": "[Service]\nEnvironment=ETCD_DATA_DIR=/var/lib/etcd/own\n",
        },
        "mine",
    ),
}


def replace_debians_etcd(host: Host, files: dict[str, str]) -> str:
    """Runs Debian's etcd with `files`, and returns the command that installs petcd instead."""
    host.run(f"dpkg --install {DEBIAN_ETCD}/*.deb; systemctl stop etcd; rm -r /var/lib/etcd/*")
    for path, text in files.items():
        host.write(path, text)
    host.run(f"systemctl daemon-reload; systemctl start etcd; {PUT} kept here")
    host.copy(current_deb(), "/tmp")
    return "apt-get -qq -y install /tmp/petcd_*.deb"


@pytest.mark.parametrize("case", DEBIAN_SETUPS)
def test_replacing_debians_etcd_keeps_name_and_data(new_host: Host, case: str) -> None:
    host, (files, name) = new_host, DEBIAN_SETUPS[case]
    host.run(replace_debians_etcd(host, files))
    assert unit(host, "UnitFileState") != "enabled"
    assert host.attempt("systemctl enable --now etcd").returncode == 1
    assert unit(host, "ActiveState") == "failed" and "take-over" in unit(host, "StatusText")

    configure(host, "ETCD_TAKE_OVER=true")
    assert host.run(f"systemctl start etcd; {GET} kept") == "here\n"
    assert host.run("etcdctl member list").split(", ")[2] == name


@pytest.mark.parametrize("case", ["package", "purged-at-once", "without-package"])
def test_purging_debians_etcd_keeps_the_data_the_user_and_the_start_at_boot(
    new_host: Host, case: str
) -> None:
    host = new_host
    install = replace_debians_etcd(host, {})
    if case == "without-package":
        host.run(
            "apt-get -qq remove etcd-server etcd-client; dpkg-deb -x /tmp/petcd_*.deb files\n"
            "mv files/usr/lib/petcd /opt; ln -s /opt/petcd/bin/{petcd,etcdctl} /usr/local/bin\n"
            "petcd init --member m1=10.0.0.1 --backup-dir /var/backups/etcd\n"
            "petcd install --new-cluster petcd-tls/members/m1\n"
            f". /etc/etcd/etcdctl.env; {PUT} kept here"
        )
    else:
        host.run(install + " --purge" * (case == "purged-at-once"))
        configure(host, "ETCD_TAKE_OVER=true")
        host.run("systemctl enable --now etcd")
    host.run("apt-get -qq purge '~c'; test ! -e /etc/init.d/etcd; systemctl is-enabled etcd")
    connect = ". /etc/etcd/etcdctl.env; " * (case == "without-package")
    assert host.run(f"systemctl restart etcd; {connect}{GET} kept") == "here\n"


def test_debians_etcd_is_not_replaced_if_two_files_could_hold_the_settings(new_host: Host) -> None:
    host = new_host
    install = replace_debians_etcd(host, {SETTINGS: "ETCD_DATA_DIR=/var/lib/etcd/empty\n"})
    ended = host.attempt(install)
    assert ended.returncode and f"{SETTINGS} away" in ended.stdout + ended.stderr

    host.run(f"rm {SETTINGS}; {install}; echo ETCD_TAKE_OVER=true >> {SETTINGS}")
    host.run(f"dpkg --remove petcd; {install}")  # The old etcd-server is no reason to refuse again.
    assert host.run(f"systemctl start etcd; {GET} kept") == "here\n"
