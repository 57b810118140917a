"""`petcd install` on real hosts: its checks, its rollback, and what the service's user can do."""

import json
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from devtools.packaging.development import current_deb, next_deb
from testkit.hosts.host import Host
from testkit.hosts.image import package_layer
from testkit.hosts.network import running_hosts
from tests.support.tools.real_hosts import require_hosts

pytestmark = pytest.mark.timeout(1800)  # The first test may have to build the image.

INIT = "petcd init /mnt/tls"
CONNECT = ". /etc/etcd/etcdctl.env; etcdctl --command-timeout=60s"
AS_SERVICE = "runuser -u etcd --"
BUILD_FAILING = """dpkg-deb --raw-extract petcd_*.deb tree
sed -i '/^Version:/s/$/+2/' tree/DEBIAN/control
cp /bin/false tree/usr/bin/etcd
dpkg-deb -Znone --build tree failing.deb"""


def install(host: Host, flags: str = "") -> str:
    return f"tar -C /mnt/tls/members/m{host.name[1]} -c . | petcd install - {flags}"


def refusal(host: Host, script: str) -> str:
    ended = host.attempt(f"exec 2>&1; {script}", timeout_s=400)
    assert ended.returncode, ended.stdout
    return ended.stdout


def status(host: Host) -> Any:
    return json.loads(host.run("petcd install --status"))


def test_a_member_is_protected_from_its_service_and_from_a_wrong_value(tmp_path: Path) -> None:
    require_hosts()
    with running_hosts(tmp_path, 1, layer=package_layer(current_deb())) as hosts:
        host, data = hosts["h1"], "/data/m1.etcd"
        host.add_volume("/data")
        host.add_volume("/backup")
        host.run(f"{INIT} --member m1=10.0.0.1 --data-dir /data --backup-dir /backup/etcd")
        host.run("mkdir /run/petcd; cp -r /mnt/tls/members/m1 /run/petcd; chmod -R a+rX /run/petcd")
        assert "create the cluster" in host.run(install(host, "--new-cluster --dry-run"))
        host.run("petcd install /run/petcd/m1 --new-cluster; test ! -e /run/petcd/m1")

        # petcd 0.5.0 gave the configuration to the service.
        host.run("chown -R etcd: /etc/etcd; echo kept > /root/file")
        for path in f"{data}/.installed", f"{data}/.installed.part":
            host.run(f"{AS_SERVICE} ln -sf /root/file {path}")
        assert "m1 is healthy" in host.run(install(host))
        assert not host.run(f"cd /; {AS_SERVICE} find /etc/etcd -writable || :")
        assert host.run(install(host, "--dry-run")).startswith("nothing to change")

        host.run(f"{INIT} --client app --grant /a/; {INIT} --client app --grant /b/")
        as_app = CONNECT.replace(";", "; export ETCDCTL_{CERT,KEY}=/mnt/tls/clients/app.pem;")
        host.run(f"{as_app} put /a/1 x; {as_app} get /b/1")
        assert "permission denied" in refusal(host, f"{as_app} get /c")

        host.run(f"{INIT} --set audit-log=/var/log/audit.log")
        assert "cannot write the log" in refusal(host, install(host, "--dry-run"))
        host.run(f"{INIT} --set audit-log=/var/log/etcd/audit.log; {install(host)}")
        assert host.run("stat -c %U /var/log/etcd /var/log/etcd/audit.log") == "etcd\netcd\n"

        host.run("echo 'max-txn-ops: 200' >> /etc/etcd/m1/etcd.yaml")
        preview = json.loads(host.run(install(host, "--dry-run --json")))
        assert preview["restarts"] and preview["edits"], preview
        assert "restarting m1" in host.run(install(host))
        assert host.run(install(host, "--dry-run")).startswith("nothing to change")
        text = host.run(f"export SUDO_USER=admin; {install(host, '--discard-edits')}")
        assert "restarting m1" in text, text
        assert "m1" in host.run(text.split("`")[1]) and "`sudo sh -c" in text, text

        host.run("petcd backup snapshot /backup/etcd")
        host.run("petcd backup prune /backup/etcd --retention 1d --key-file /mnt/tls/backup.key")

        text = refusal(host, f"{INIT} --set max-request-bytes=10; {install(host)}")
        assert "m1 rejects writes" in text and "m1 accepts writes again" in text, text
        assert "max-request-bytes" not in host.run("cat /etc/etcd/m1/etcd.yaml")

        # A stop that takes time shows whether the volumes wait for it.
        check = "sleep 1; systemctl is-active data.mount backup.mount > /root/mounts"
        drop_in = "/run/systemd/system/etcd.service.d/slow.conf"
        host.write(drop_in, f"[Service]\nExecStopPost=+/bin/sh -c '{check}'\n")
        host.run("systemctl stop etcd-volumes; systemctl restart etcd; systemctl daemon-reload")
        host.run("rm -f /root/mounts")
        host.reboot()
        assert host.run("cat /root/mounts") == "active\nactive\n"

        host.run("systemctl stop etcd; systemctl start /data /backup")
        for path in f"{data}/member/lock", "/backup/etcd/link":
            host.run(f"{AS_SERVICE} ln -sf /root/file {path}")
        for command in f"etcdutl defrag --data-dir {data}", "petcd backup verify /backup/etcd":
            assert "does not follow this symbolic link" in refusal(host, command)
        host.run("chown -h nobody /var/lib/etcd /backup/etcd/link")  # as with User=nobody
        assert "does not follow" in refusal(host, "petcd backup verify /backup/etcd")
        assert host.run("cat /root/file; stat -c %U /root/file") == "kept\nroot\n"

        host.run(f"rm {data}/member/lock; petcd install --retire m1; ls -d {data}/member.old-*")
        assert host.run("ls -A /etc/etcd") == "etcd.conf\n"


def test_a_cluster_keeps_its_writes_through_parallel_wrong_and_killed_runs(tmp_path: Path) -> None:
    require_hosts()
    with running_hosts(tmp_path, 3, layer=package_layer(current_deb())) as hosts:
        one, two, three = hosts.values()
        members = "m1=10.0.0.1,m2=10.0.0.2,m3=10.0.0.3"
        one.run(f"{INIT} --member {members} --backup-dir /var/backups/etcd")
        assert not json.loads(one.run(install(one, "--status")))["has_backup"]
        for host in hosts.values():
            text = host.run(install(host, "--new-cluster" if host is three else ""))
            assert "backup restore" not in text, text

        (first,) = [member for member in status(one)["members"] if member["name"] == "m1"]
        one.wait_for(f"{CONNECT} move-leader {first['id']}")
        two.run("ip route add blackhole 10.0.0.3")
        three.run("ip route add blackhole 10.0.0.2")
        one.wait_for("petcd install --status | grep -F 'broken_links\": [['")
        text = refusal(one, f"{INIT} --set log-level=warn; {install(one)}")
        assert "would cost the cluster its quorum" in text, text
        two.run("ip route del blackhole 10.0.0.3")
        three.run("ip route del blackhole 10.0.0.2")
        one.wait_for("petcd install --status | grep -F 'broken_links\": []'")

        one.run(f"{INIT} --set quota-backend-bytes=4000000")
        assert_restarts_in_turn([one, two, three])
        assert '"revision":1,' in one.run(f"{CONNECT} get any -w json")
        fill = f"for n in $(seq 9); do head -c 1000000 /dev/zero | ({CONNECT} put $n); done"
        assert "space exceeded" in refusal(one, fill)
        one.run(f"{INIT} --set quota-backend-bytes=")
        assert_restarts_in_turn([one, two, three])
        one.wait_for(f"{CONNECT} put key value")

        text = refusal(one, f"{INIT} --set quota-backend-bytes=2000000; {install(one)}")
        assert "set a larger quota" in text, text
        one.run(f"{INIT} --set quota-backend-bytes= --set listen-metrics-urls=http://10.0.0.2:9")
        text = refusal(one, install(one))
        assert "m1 has exited" in text and "m1 accepts writes again" in text, text

        one.run(f"{INIT} --set listen-metrics-urls= --set peer-cert-allowed-cn=nobody")
        text = refusal(one, f"rm /etc/etcd/m1/{{etcd.yaml,peer.pem}}; {install(one)}")
        # A member that rejects its peers' connections does not always get to serve clients.
        assert "both directions" in text or "did not serve clients" in text, text
        assert "m1 accepts writes again" in text, text

        one.run(f"{INIT} --set peer-cert-allowed-cn= --set max-request-bytes=10")
        one.run(
            f"{install(one)} > out & until grep -q ^restarting out; do sleep 0.05; done; kill -9 $!"
        )
        one.power_off()
        one.power_on()
        assert status(one)["interrupted"]
        text = one.run(f"{INIT} --set max-request-bytes=; {install(one)}", timeout_s=400)
        assert "undid an interrupted" in text and "m1 is healthy" in text, text

        one.run(f"{INIT} --renew --all")
        one.attempt(f"{install(one)} | true")  # as after a lost ssh connection
        files = json.loads(one.run("petcd install --export"))
        assert files["peer.pem"] == one.run("cat /mnt/tls/members/m1/peer.pem")

        three.replace()
        assert "the member joins it" in three.run(install(three, "--new-cluster"), timeout_s=400)

        assert "not m2" in refusal(three, "petcd install --retire m2")
        three.run("petcd install --retire m3; petcd install --retire m3")
        assert "has been retired since" in refusal(three, install(three))
        one.run("petcd install --remove-member https://10.0.0.3:2380")
        found = status(one)
        assert len(found["members"]) == 2 and not found["write_error"] and not found["interrupted"]


def test_a_cluster_rolls_back_a_failing_package_and_is_not_created_twice(tmp_path: Path) -> None:
    require_hosts()
    with running_hosts(tmp_path, 2, operator=True, layer=package_layer(current_deb())) as hosts:
        one, two, admin = hosts["h1"], hosts["h2"], hosts["operator"]
        apply = "petcd apply /mnt/tls --yes --package"
        admin.copy(next_deb(current_deb()), "/root")
        admin.run(f"{INIT} --member m1=10.0.0.1,m2=10.0.0.2 --backup-dir /var/backups/etcd")
        admin.run(f"{BUILD_FAILING}; {apply} petcd_*.deb", timeout_s=900)
        for has_quorum in True, False:
            if not has_quorum:
                two.run("systemctl stop etcd")
            text = refusal(admin, f"{apply} failing.deb")
            assert "+1 again" in text and "==> m2" not in text, text

        one.run("systemctl stop etcd; etcdutl set-aside; rm -r /var/backups/etcd")
        for flags in "--new-cluster --dry-run", "--new-cluster":
            assert "has had a cluster's data" in refusal(one, install(one, flags))


def assert_restarts_in_turn(hosts: list[Host]) -> None:
    def downtime(host: Host) -> list[int]:
        host.run(install(host), timeout_s=900)
        names = "ActiveExitTimestampMonotonic", "ActiveEnterTimestampMonotonic"
        return [int(host.run(f"systemctl show -P {name} etcd")) for name in names]

    with ThreadPoolExecutor() as pool:
        times = [each for pair in sorted(pool.map(downtime, hosts)) for each in pair]
    assert times[0] and times == sorted(times)
