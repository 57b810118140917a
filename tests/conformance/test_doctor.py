"""`petcd doctor` and the console's route on real clusters: each test causes a condition, waits for
its finding, and repairs the cluster for the next test.

A loaded machine may add latency findings at any time, so the tests wait for the findings that they
expect, and ignore others.
"""

import asyncio
import base64
import json
import shutil
import ssl
import threading
import urllib.request
from collections.abc import Callable, Coroutine, Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from petcd.api.console.standalone import Standalone
from petcd.cli import petcd_runner
from petcd.client import methods
from petcd.client.endpoint import parse_endpoint
from petcd.doctor.checks import CHECKS
from petcd.server.observability.log import Logger
from petcd.storage.backup.encryption import Keys
from petcd.storage.lmdb.backend import LmdbBackend
from petcd.wire.kv import CompactionRequest, PutRequest, PutResponse
from petcd.wire.maintenance import AlarmAction, AlarmRequest, AlarmType
from testkit.clusters import Cluster, call, fresh_members
from testkit.member import Member
from testkit.polling import wait_until
from testkit.ports import free_port, free_ports
from testkit.proxied_cluster import ProxiedCluster
from testkit.proxy import PASSING
from testkit.requests import PUT
from testkit.servers import Server
from tests.support.harness.external_tools import etcd_kind
from tests.support.tls.certificates import Authority
from tests.support.tls.secure_members import SecureMember
from tests.support.tools.backup_histories import Backup, random_history
from tests.support.tools.doctor_reports import (
    WAIT_S,
    YEAR,
    Ask,
    Report,
    command,
    ctl,
    enable_auth,
    finding,
    flags_of,
    has,
    own_route,
    reasons,
    route,
    run,
    running,
    until,
)

pytestmark = pytest.mark.timeout(300)


class Background:
    """An event loop in a thread, for the proxies and consoles that run while a test waits."""

    def __init__(self) -> None:
        self.loop = asyncio.new_event_loop()

    def run(self, work: Coroutine[Any, Any, Any]) -> Any:
        return asyncio.run_coroutine_threadsafe(work, self.loop).result(2 * WAIT_S)

    def call(self, function: Callable[..., object], *arguments: object) -> None:
        async def calling() -> None:
            function(*arguments)

        self.run(calling())

    @contextmanager
    def console(self, member: Server, **headers: str) -> Iterator[Ask]:
        """Yields the route of a `petcd console` in front of `member`."""
        endpoints = [parse_endpoint(f"127.0.0.1:{member.port}")]
        log = Logger(level="error", style="console", outputs=("default",))
        served = Standalone(
            endpoints=endpoints, tls=None, host="127.0.0.1", port=0, log=log, is_read_only=True
        )
        self.run(served.start())
        try:
            url, _, key = served.address.partition("/console/#key=")
            yield route(url, {"x-console-key": key, **headers})
        finally:
            self.run(served.stop())


@pytest.fixture(scope="module")
def background() -> Iterator[Background]:
    made = Background()
    thread = threading.Thread(target=made.loop.run_forever)
    thread.start()
    yield made
    made.loop.call_soon_threadsafe(made.loop.stop)
    thread.join()
    made.loop.close()


class Secure(NamedTuple):
    members: list[Server]
    authority: Authority


@pytest.fixture(scope="class")
def secure(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Secure]:
    folder = tmp_path_factory.mktemp("secure")
    authority = Authority(folder, days=YEAR)
    flags = ("--heartbeat-interval=800", "--election-timeout=4000")
    members: list[Server] = [
        SecureMember(
            "petcd",
            authority,
            name,
            *flags,
            "--quota-backend-bytes=100000000",
            f"--backup-dir={folder / name}",
        )
        for name in ("m1", "m2", "m3")
    ]
    for member in members:
        authority.sign(member.name, days=YEAR)
    authority.sign("root", days=YEAR)
    with running(members):
        enable_auth(members[0])
        yield Secure(members, authority)


class TestSecureCluster:
    """Three members with TLS, authentication, backups and long timers."""

    def test_a_healthy_cluster_passes_every_check(self, secure: Secure) -> None:
        member = secure.members[0]

        def ask() -> Report:
            ctl(member, "put key value")  # replaces WAL samples that a loaded machine has slowed
            return command(member)()

        report = until(ask, lambda report: report["passed"] == list(CHECKS))
        assert (report["status"], report["findings"], report["unchecked"]) == ("healthy", [], [])
        assert (report["voters"], report["failure_tolerance"]) == (3, 1)
        assert [each["name"] for each in report["members"]] == ["m1", "m2", "m3"]
        assert sorted(each["role"] for each in report["members"]) == ["leader", "voter", "voter"]
        assert all(each["backup_age_seconds"] is not None for each in report["members"])

    def test_an_ordinary_user_gets_every_check_but_the_hashes(self, secure: Secure) -> None:
        ask = command(secure.members[1], "--user=app:secret")
        until(ask, lambda report: reasons(report) == {"hashes": "needs_root"})
        # The second endpoint must not fall back to the user of the client certificate.
        second = f"--endpoints=https://127.0.0.1:{secure.members[2].port}"
        words = ("doctor", *flags_of(secure.members[1]), second, "--user=app:wrong")
        error = "cannot check the cluster: etcdserver: authentication failed"
        result = until(lambda: {"run": run(petcd_runner, *words)}, lambda r: error in r["run"][1])
        assert result["run"][0] == 2

    def test_only_the_certificate_of_a_user_reveals_names(self, secure: Secure) -> None:
        def reveals(name: str, **headers: str) -> bool:
            pair, context = (
                secure.authority.sign(name, days=YEAR),
                ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT),
            )
            context.load_verify_locations(secure.authority.ca)
            context.load_cert_chain(pair.cert, pair.key)
            url = f"https://127.0.0.1:{secure.members[0].port}/petcd/state?facts"
            request = urllib.request.Request(url, headers=headers)
            with urllib.request.urlopen(request, timeout=WAIT_S, context=context) as response:
                return b"://" in base64.b64decode(json.load(response)["facts"])

        assert reveals("app") and not reveals("stranger") and not reveals("app", via="proxy")

    def test_certificates_are_reported_before_and_after_they_expire(self, secure: Secure) -> None:
        ask = command(secure.members[0], "--skip=hashes")
        about = {"member": "m3", "use": "--cert-file"}
        secure.authority.sign("m3", days=(-1, 20))
        details = "the same day applies to --peer-cert-file"
        finding(ask, "certificate_expiring", "warning", details=details, **about)
        secure.authority.sign("m3", days=(-1, 2))
        finding(ask, "certificate_expiring", "critical", **about)
        secure.authority.sign("m3", days=(-2, -1))
        unverified = command(secure.members[0], "--insecure-skip-tls-verify")
        finding(unverified, "certificate_expired", "critical", **about)
        report = finding(ask, "member_unreachable")
        assert "certificate has expired" in json.dumps(report)
        assert report["findings"][0]["code"] == "certificate_expired"  # relayed by a peer
        secure.authority.sign("m3", days=YEAR)
        until(ask, lambda report: "certificates" in report["passed"])

    def test_lost_quorum_is_reported_although_logins_fail(self, secure: Secure) -> None:
        survivor, *lost = secure.members
        for member in lost:
            member.kill()
        finding(command(survivor), "no_quorum", "critical", responding="1", needed="2")
        urls = ",".join(f"https://127.0.0.1:{member.port}" for member in lost)
        ask = command(survivor, f"--endpoints={urls}", "--user=root:secret", "--command-timeout=3s")
        report = finding(ask, "no_quorum", "critical")  # The certificate reveals the names.
        assert [(each["kind"], each["params"].get("member")) for each in report["findings"]][
            :2
        ] == [("incident", "m2"), ("consequence", None)]
        survivor.kill()
        assert has(command(survivor)(), "cluster_unreachable", "critical")


def test_a_dead_member_and_then_the_lost_quorum_are_reported(
    background: Background,
) -> None:
    with running(fresh_members(["petcd"] * 3, "--bcrypt-cost=4")) as (survivor, second, third):
        third.kill()
        with background.console(survivor) as standalone:
            for ask in (command(survivor), own_route(survivor), own_route(second), standalone):
                assert not has(
                    finding(ask, "member_unreachable", member="m3"), "membership_waiting"
                )
        enable_auth(survivor)
        second.kill()
        for words in (["--user=root:secret"], []):
            report = finding(command(survivor, *words), "quorum_lost", reached="1", total="3")
            assert [each["name"] for each in report["members"]] == [f"127.0.0.1:{survivor.port}"]
            assert has(report, "no_leader", "critical") and not report["passed"]
            assert reasons(report)["certificates"] == "endpoints_only"
        url = f"http://127.0.0.1:{survivor.port}"
        with urllib.request.urlopen(f"{url}/petcd/state?facts", timeout=WAIT_S) as response:
            facts = base64.b64decode(json.load(response)["facts"])
        assert b"data-dir" in facts and b"://" not in facts and bytes(survivor.folder) not in facts
        with urllib.request.urlopen(f"{url}/metrics", timeout=WAIT_S) as response:
            assert b'petcd_volume_free_bytes{use="data"}' in response.read()


async def put_many(member: Server, count: int, value: bytes = b"") -> None:
    """Sends concurrent puts, and ignores their errors."""
    connection = await member.connect()
    try:
        requests = [PutRequest(key=b"k%d" % (n % 50), value=value).encode() for n in range(count)]
        await asyncio.gather(
            *(connection.call(PUT, one) for one in requests), return_exceptions=True
        )
    finally:
        connection.close()


def while_writing(ask: Ask, member: Server, count: int, value: bytes = b"") -> Ask:
    def ask_again() -> Report:
        asyncio.run(put_many(member, count, value))
        return ask()

    return ask_again


class Faulty(NamedTuple):
    cluster: ProxiedCluster
    leader: Any
    follower: Any
    other: Any

    def both(self) -> list[Ask]:
        """The command and the console's route, which must report the same findings."""
        return [command(self.leader, "--skip=hashes"), own_route(self.leader)]


@pytest.fixture(scope="class")
def cluster(background: Background) -> Iterator[ProxiedCluster]:
    flags = ("--quota-backend-bytes=4000000", "--strict-reconfig-check=false")
    members: list[Server] = [Member("petcd", *flags, name=f"m{n}") for n in (1, 2, 3)]
    cluster = ProxiedCluster(members, free_ports(3))
    try:
        background.run(cluster.start())
        yield cluster
    finally:
        background.run(cluster.aclose())


class TestPlainCluster:
    """Three members without TLS, whose disks and peer links can be made to fail."""

    @pytest.fixture
    def faulty(self, cluster: ProxiedCluster, background: Background) -> Faulty:
        background.call(cluster.heal)
        background.run(cluster.wait_healthy(WAIT_S))
        leader = background.run(cluster.leader(WAIT_S))
        return Faulty(cluster, leader, *(each for each in cluster.members if each is not leader))

    def test_missing_security_and_backups_are_warnings(self, faulty: Faulty) -> None:
        for ask in faulty.both():
            report = finding(ask, "backup_missing", "warning")
            assert has(report, "auth_disabled", "warning")
            assert has(report, "client_tls_disabled", "warning", members="m1, m2, m3")
            assert has(report, "peer_tls_disabled", "warning", members="m1, m2, m3")
        words = ("--skip=tls,hashes", "--dial-timeout=30s", "--command-timeout=30s")
        code, out = run(petcd_runner, "doctor", *flags_of(faulty.leader), *words)
        assert code and "SETUP        Authentication is disabled" in out and "TLS" not in out
        assert "Not checked  tls, hashes: skipped with --skip" in out

    def test_writes_and_compactions_cause_no_hash_mismatch(
        self, faulty: Faulty, background: Background
    ) -> None:
        async def write_and_compact() -> None:
            while True:
                try:
                    await put_many(faulty.leader, 10)
                    body = await call(faulty.leader, PUT, PutRequest(key=b"k").encode(), WAIT_S)
                    request = CompactionRequest(revision=PutResponse.decode(body).header.revision)
                    await call(faulty.leader, methods.COMPACT.decode(), request.encode(), WAIT_S)
                except Exception as error:  # an election
                    print(error)
                await asyncio.sleep(0.05)

        def is_compared(report: Report) -> bool:
            assert not has(report, "hash_mismatch"), report
            return "hashes" in report["passed"]

        asks = (command(faulty.follower), own_route(faulty.follower, compare_hashes=True))
        writing = asyncio.run_coroutine_threadsafe(write_and_compact(), background.loop)
        try:
            for ask in asks * 3:
                until(ask, is_compared)
        finally:
            writing.cancel()
        header = json.loads(ctl(faulty.leader, "put last value -wjson"))["header"]
        ctl(faulty.leader, f"compact {header['revision']}")
        for ask in asks:
            until(ask, is_compared)

    def test_a_slow_disk_and_a_lagging_member_are_named(self, faulty: Faulty) -> None:
        name = faulty.follower.name
        faulty.follower.set_faults(sync_s=0.2)
        for ask in faulty.both():
            finding(while_writing(ask, faulty.leader, 1), "slow_disk", member=name)
        faulty.follower.set_faults()  # The finding must also end on a cluster without writes.
        until(own_route(faulty.leader), lambda report: not has(report, "slow_disk", member=name))
        faulty.follower.set_faults(sync="hang")
        for ask in faulty.both():
            finding(while_writing(ask, faulty.other, 600), "member_lagging", member=name)
            report = finding(ask, "slow_disk", "critical", member=name)
            assert not report.get("failure_tolerance")

    def test_an_idle_member_that_could_not_store_a_write_is_not_healthy(
        self, faulty: Faulty
    ) -> None:
        faulty.follower.set_faults(sync="hang")
        for ask in faulty.both():
            report = until(ask, lambda r: "a write to the WAL hangs" in json.dumps(r))
            assert has(report, "member_failing", member=faulty.follower.name)
            assert not report.get("failure_tolerance")

    def test_a_slow_network_is_reported(
        self, faulty: Faulty, monkeypatch: pytest.MonkeyPatch
    ) -> None:
        monkeypatch.setattr(PASSING, "delay_s", 0.45)  # Probes do not name their sender.
        finding(command(faulty.leader, "--skip=hashes"), "slow_network", election="1s")
        monkeypatch.undo()
        finding(own_route(faulty.leader), "slow_network", heartbeat="100ms")

    def test_a_broken_link_between_followers_uses_up_the_failure_tolerance(
        self, faulty: Faulty, background: Background
    ) -> None:
        for link in faulty.cluster.network.both(faulty.follower.name, faulty.other.name):
            link.cut = True
        background.call(faulty.cluster.network.changed)
        for ask in faulty.both():
            report = finding(
                ask, "link_broken", member=faulty.follower.name, peer=faulty.other.name
            )
            assert not report.get("failure_tolerance")

    def test_an_endpoint_of_another_cluster_is_critical(self, faulty: Faulty) -> None:
        with running(fresh_members(["petcd"])) as (foreign,):
            ask = command(faulty.leader, "--skip=hashes", *flags_of(foreign))
            assert not finding(ask, "different_clusters", "critical")["failure_tolerance"]

    def test_a_partitioned_member_is_named(self, faulty: Faulty, background: Background) -> None:
        name, network = faulty.follower.name, faulty.cluster.network
        for each in (faulty.leader, faulty.other):
            for link in network.both(name, each.name):
                link.cut = True
        background.call(network.changed)
        for ask in faulty.both():
            finding(ask, "member_without_leader", "warning", member=name)

    def test_frozen_and_dead_members_use_up_the_failure_tolerance(
        self, faulty: Faulty, background: Background
    ) -> None:
        background.call(faulty.cluster.pause, faulty.follower)
        with background.console(faulty.leader) as remote:
            asks = [*faulty.both(), remote]
            for ask in asks:
                report = finding(ask, "no_failure_tolerance", "warning", healthy="2")
                assert has(report, "member_unreachable", "warning", member=faulty.follower.name)
                assert "lag" in reasons(report)
            background.call(faulty.cluster.kill, faulty.other)
            for ask in asks:
                report = finding(ask, "no_quorum", "critical", responding="1", voters="3")
                assert has(report, "member_unreachable", member=faulty.other.name)

    def test_a_member_that_never_started_is_named(self, faulty: Faulty) -> None:
        url = f"http://127.0.0.1:{free_port()}"
        added = json.loads(ctl(faulty.leader, f"member add m4 --learner --peer-urls={url} -wjson"))
        member_id = f"{added['member']['ID']:x}"
        for ask in faulty.both():
            assert finding(ask, "member_not_started", "warning", member=member_id)["voters"] == 3
        ctl(faulty.leader, f"member remove {member_id}")

    def test_a_member_with_other_data_is_named(
        self, faulty: Faulty, background: Background
    ) -> None:
        victim = faulty.follower
        ctl(victim, "put original value")
        victim.stop()
        backend = LmdbBackend(str(victim.folder / "data" / "member" / "snap" / "db"))
        rows = [row for row in backend.scan(b"key", b"", None) if b"original" in row[1]]
        for key, value in rows:
            backend.put(b"key", key, value.replace(b"value", b"other"))
        backend.commit()
        backend.close()
        assert rows
        background.call(faulty.cluster.heal)
        for ask in (command(faulty.leader), own_route(faulty.leader, compare_hashes=True)):
            finding(ask, "hash_mismatch", "critical", members=victim.name)
        assert reasons(own_route(faulty.leader)())["hashes"] == "not_requested"

    def test_a_filling_database_and_its_alarm_are_reported(self, faulty: Faulty) -> None:
        leader, value = faulty.leader, bytes(100_000)
        filling = while_writing(own_route(leader), leader, 3, value)
        finding(filling, "quota_nearly_full", quota="4.0 MB")
        finding(command(leader, "--skip=hashes"), "quota_nearly_full", quota="4.0 MB")
        finding(while_writing(own_route(leader), leader, 1, value), "alarm_nospace", "critical")
        finding(command(leader, "--skip=hashes"), "alarm_nospace", "critical")
        until(command(faulty.leader), lambda report: "most of the data is" in json.dumps(report))


def test_a_member_without_the_key_of_its_backup_is_reported(tmp_path: Path) -> None:
    Backup(tmp_path, random_history(1, 0), keys=Keys("a.key", (b"a" * 32,))).snapshot(0)
    with running([Server("petcd", f"--backup-dir={tmp_path}")]) as (member,):
        finding(command(member), "backup_key_mismatch", "warning", member=member.name)


def test_a_backup_that_is_corrupt_or_has_stopped_is_reported(tmp_path: Path) -> None:
    directory = tmp_path / "backup"
    flags = (f"--backup-dir={directory}", "--backup-verify-interval=1s")
    with running([Server("petcd", *flags)]) as (member,):
        ask = command(member, "--max-backup-age=2s")
        until(ask, lambda report: "backups" in report["passed"] and any(directory.rglob("*.*")))

        def overwrite_and_ask() -> Report:
            for path in (path for path in directory.glob("*/*") if path.is_file()):
                path.write_bytes(b"corrupt")
            return ask()

        finding(overwrite_and_ask, "backup_verification_failed", "critical")
        while not directory.is_file():  # The member may recreate the directory meanwhile.
            shutil.rmtree(directory, ignore_errors=True)
            directory.touch()
        finding(while_writing(ask, member, 1), "backup_stale", "warning", member=member.name)


def test_a_peer_port_that_is_open_next_to_a_protected_one_is_reported(tmp_path: Path) -> None:
    member, authority = Server("petcd"), Authority(tmp_path)
    pair, member.peer_url = authority.sign("m"), f"https://127.0.0.1:{member.peer_port}"
    member.flags = (
        *("--listen-peer-urls", f"{member.peer_url},http://127.0.0.1:{free_port()}"),
        *("--peer-cert-file", pair.cert, "--peer-key-file", pair.key),
        *("--peer-trusted-ca-file", authority.ca, "--log-level=warn", "--bcrypt-cost=4"),
        *("--initial-root-password-file", str(tmp_path / "password")),
    )
    (tmp_path / "password").write_text("secret")
    Cluster([member])
    with closing(member):
        member.spawn()
        wait_until(lambda: "peer port does not authenticate" in (member.folder / "log").read_text())
        finding(command(member, "--user=root:secret"), "peer_auth_disabled", members=member.name)


def test_a_member_that_does_not_scrub_is_reported() -> None:
    with running([Server("petcd", "--scrub-interval=0")]) as (member,):
        finding(command(member, "--max-scrub-delay=1ms"), "scrub_overdue", "warning")


def test_a_member_with_data_starts_with_a_blank_security_setting_and_reports_it() -> None:
    with running([Server("petcd")]) as (member,):
        member.stop()
        member.flags = ("--audit-log=",)
        member.spawn()
        ctl(member, "get key")
        for ask in (command(member), own_route(member)):
            finding(ask, "security_setting_invalid", "warning", setting="--audit-log")
        wait_until(lambda: "a security setting is not in effect as written" in member.log())


def test_a_mixed_cluster_has_version_skew_and_checks_that_cannot_run() -> None:
    members = new, etcd, _ = fresh_members(["petcd", etcd_kind("3.5"), "petcd"])
    with running(members):
        ctl(new, "put key value")
        for ask in (command(etcd), own_route(new, compare_hashes=True)):
            report = until(ask, lambda r: "hashes" in r["passed"] and "versions" not in reasons(r))
            skew = next(each for each in report["findings"] if each["code"] == "version_skew")
            assert "(m1, m3); etcd 3.5." in skew["params"]["versions"]
            assert reasons(report)["backups"] == "not_reported"
            until(ask, lambda r: r.get("failure_tolerance") == 1)
            assert not has(report, "backup_missing")
        until(
            command(etcd), lambda report: not {"disk", "network", "quota"} & reasons(report).keys()
        )


@pytest.mark.parametrize("series", ["3.5", "3.6", "3.7"])
def test_etcd_is_checked_as_far_as_its_api_allows(
    series: str, tmp_path: Path, background: Background
) -> None:
    flags = ("--heartbeat-interval", "150", "--election-timeout=800")
    authority = Authority(tmp_path)
    member = SecureMember(etcd_kind(series), authority, "m1", *flags)
    with running([member]):
        report = finding(command(member), "auth_disabled")
        assert has(report, "certificate_expiring", "critical", use="--cert-file")
        assert report["members"][0]["etcd_version"].startswith(series)
        assert reasons(report) == {
            "certificates": "hidden_certificates",
            **dict.fromkeys(("conditions", "settings"), "not_reported"),
            **dict.fromkeys(("history", "space", "repairs", "backups", "scrub"), "not_reported"),
        }
        enable_auth(member)
        report = until(command(member, "--user=app:secret"), lambda r: "auth" in r["passed"])
        assert {"members", "lag", "quota"} <= set(report["passed"])
        login = ("--user=root:secret", "--dial-timeout=30s", "--command-timeout=30s")
        code, out = run(petcd_runner, "migrate", "check", *flags_of(member), *login)
        assert code == 0 and "petcd accepts the command line" in out and "enabled; users" in out
        request = AlarmRequest(
            action=AlarmAction.ACTIVATE,
            memberID=int(report["members"][0]["id"], 16),
            alarm=AlarmType.CORRUPT,
        )
        background.run(call(member, methods.ALARM.decode(), request.encode(), WAIT_S))
        finding(command(member), "alarm_corrupt", "critical", member="m1")


def test_petcd_console_checks_etcd_with_the_token_of_the_page(background: Background) -> None:
    with running([Server(etcd_kind("3.5"), "--bcrypt-cost=4")]) as (member,):
        enable_auth(member)
        timeouts = ("--dial-timeout=30s", "--command-timeout=30s")
        code, out = run(petcd_runner, "doctor", *flags_of(member), *timeouts)
        assert code == 2 and "Authentication is enabled: pass --user" in out
        login = urllib.request.Request(
            f"http://127.0.0.1:{member.port}/v3/auth/authenticate",
            b'{"name":"app","password":"secret"}',
        )
        with urllib.request.urlopen(login, timeout=WAIT_S) as response:
            token = json.load(response)["token"]
        with background.console(member, authorization=token) as remote:
            until(remote, lambda report: {"auth", "alarms", "quota"} <= set(report["passed"]))
