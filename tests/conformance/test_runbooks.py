"""Runs the commands of the pages that need a cluster, and compares the output with the pages."""

import re
from pathlib import Path

import pytest

from tests.support.docs.examples import section
from tests.support.docs.pages import Page, follow
from tests.support.harness.external_tools import etcd_release

pytestmark = pytest.mark.timeout(400)


def assert_three_members_have_one_hash(page: Page) -> None:
    page.shell.run("etcdctl --endpoints $ENDPOINTS endpoint health")  # waits for the last write
    output = page.do("etcdctl --endpoints $ENDPOINTS endpoint hashkv")
    hashes = re.findall(r", (\d+)", output)
    assert len(hashes) == 3 and len(set(hashes)) == 1, output


def test_members_are_bootstrapped_added_removed_and_restarted(tmp_path: Path) -> None:
    with follow("operating/cluster.md", tmp_path) as page:
        first = page.start("")
        for number in 2, 3:
            command = first.replace("urls http://10.0.0.1", f"urls http://10.0.0.{number}")
            page.spawn(command.replace("m1", f"m{number}").replace("/etcd", f"/{number}"), "")
        page.wait_for("etcdctl put bootstrapped yes")
        page.stop()
        page.run_until("member add m4")
        page.shell.run("stop_member m4; rm -r m4.etcd")
        page.run_until(None)
        page.shell.check(section(page.text, "Remove a member"))
        assert page.do("etcdctl --endpoints $ENDPOINTS member list").count("started") == 3


def test_a_cluster_recovers_from_each_situation(tmp_path: Path) -> None:
    replace = {"backup.log 2>&1 &": "backup.log 2>&1 & echo $! >run.pid"}
    with follow("operating/disaster-recovery.md", tmp_path, replace) as page:
        page.start_cluster()
        page.run_until("until grep -qs 'backing")
        page.do("STARTED=$(cat run.pid)")
        page.run_until("set-aside")
        page.stop()
        values = page.do("etcdctl --endpoints $ENDPOINTS get --prefix /app/")
        assert values == "/app/color\ngood\n"
        for next_disaster in "rm -r m2.etcd", "--backup-dir", "snapshot save":
            page.run_until(next_disaster)
            assert_three_members_have_one_hash(page)
        page.wait_for("[ $(ls -d backups/*/ | wc -l) -ge 2 ]")  # timelines
        page.run_until("mv $name.etcd")
        assert page.do("etcdctl del greeting") == "1\n"  # The restore must undo this write.
        page.run_until(None)
        assert_three_members_have_one_hash(page)
        assert page.do("etcdctl get greeting") == "greeting\nhello\n"


def test_a_nospace_alarm_is_cleared_by_compacting_or_by_raising_the_quota(tmp_path: Path) -> None:
    with follow("operating/maintenance.md", tmp_path) as page:
        set_quota, raise_quota = re.findall(r"`(export \w+=\d+)`", page.text)
        page.do(set_quota)
        page.start_cluster()
        page.run_until(None)

        page.shell.check(page.text[: page.text.index("\n2. ")])
        page.do(raise_quota)
        for n in 1, 2, 3:
            page.do(f"stop_member m{n}; start_member m{n} {n}2379 {n}2380")
            page.wait_for(f"etcdctl --endpoints 127.0.0.1:{n}2379 endpoint status")
        page.shell.check(page.text[page.text.index("\n5. ") :])


def test_each_backup_method_works(tmp_path: Path) -> None:
    with follow("operating/backup.md", tmp_path) as page:
        page.start_cluster()
        page.run_until("backup prune")
        page.do("curl -s 127.0.0.1:12379/metrics | grep '^petcd_backup_restorable_age_seconds '")
        page.wait_for("rsync -a --exclude '.*' --exclude '*.latest' backups/ /srv/etcd")
        page.wait_for("petcd backup verify backups | grep matches")
        page.run_until("backup run")
        page.start("backing up changes")
        page.stop()
        page.run_until("etcdctl backup")
        page.do("for name in m1 m2 m3; do stop_member $name; done; mv m1.etcd /var/lib/etcd")
        page.run_until("--force-new-cluster")
        page.start()
        assert page.do("etcdctl get greeting") == "greeting\nhello\n"


def test_the_ca_is_rotated_and_own_certificates_are_served(tmp_path: Path) -> None:
    with follow("operating/tls.md", tmp_path) as page:
        page.run_until("--cert-file server.pem")
        page.do("STARTED=$(cat m?.pid)")
        page.stop()
        page.do(
            "cd petcd-tls && cp ca.pem .. && cp members/m1/peer-ca.pem ../peers-ca.pem && "
            "for end in pem key; do cp members/m1/server.pem ../server.$end; "
            "cp members/m1/peer.pem ../m1.$end; cp clients/root.pem ../me.$end; done"
        )
        page.start()
        page.start("")
        page.wait_for("openssl s_client -connect 10.0.0.8:2380 </dev/null 2>&1 | grep 'CN *= *m1'")


def member_flags(number: int) -> str:
    client, peer = (f"http://10.0.0.{number}:{port}" for port in (2379, 2380))
    cluster = ",".join(f"m{each}=http://10.0.0.{each}:2380" for each in (1, 2, 3))
    return (
        f"--name m{number} --listen-client-urls {client} --advertise-client-urls {client} "
        f"--listen-peer-urls {peer} --initial-advertise-peer-urls {peer} "
        f"--initial-cluster {cluster} --enable-v2 --strict-reconfig-check=false"
    )


def test_an_etcd_cluster_is_migrated_with_both_methods(tmp_path: Path) -> None:
    etcd = etcd_release("3.5") / "etcd"
    replace = {"ID_OF_": "$ID_OF_", "--take-over ...": f"--take-over {member_flags(2)}"}
    with follow("operating/migration.md", tmp_path, replace) as page:
        for n, directory in enumerate(["$PWD/m1.etcd", "/var/lib/etcd", "m3.etcd"], 1):
            page.do(f"{etcd} --data-dir {directory} {member_flags(n)} >m{n}.log 2>&1 & M{n}=$!")
        page.do("touch /etc/default/etcd; ENDPOINTS=10.0.0.1:2379,10.0.0.2:2379,10.0.0.3:2379")
        page.wait_for("etcdctl --endpoints $ENDPOINTS endpoint health")
        page.wait_for("curl -s 10.0.0.1:2379/version | grep 'cluster\":\"3.5'")
        page.do("etcdctl set /old value")
        for n in 1, 2:
            page.do(f"ID_OF_M{n}=$(etcdctl member list | grep ' m{n},' | cut -d, -f1)")
        page.run_until("etcd --name m1")
        page.wait_for("! kill -0 $M1")
        page.start()
        page.run_until("take-over --dry-run")
        page.do("kill $M2; while kill -0 $M2; do sleep 0.2; done")
        page.run_until("--take-over")
        page.start()
        page.do("kill $M3; while kill -0 $M3; do sleep 0.2; done")
        page.spawn(f"etcd --data-dir m3.etcd --take-over {member_flags(3)}")
        page.wait_for("etcdctl set /new value")
        page.run_until(None)
        assert page.do("etcdctl get /old") == "/old\nvalue\n"
        assert_three_members_have_one_hash(page)
