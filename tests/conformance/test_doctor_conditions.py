"""`petcd doctor` learns what a member knows: warnings, settings, and why it cannot start."""

import asyncio
import base64
import io
import json
import re
import shutil
import socket
import subprocess
import sys
import threading
import time
import urllib.request
from collections.abc import Iterator
from contextlib import closing, suppress
from pathlib import Path
from urllib.request import urlopen

import pytest

from petcd.cli import etcdctl, petcd_runner
from petcd.cli.ctl.console import Console
from petcd.client.endpoint import parse_endpoint
from petcd.doctor.pages import resolve
from petcd.transport.http2.frame_format import PREFACE, frame
from testkit.clusters import fresh_members
from testkit.member import SHIM
from testkit.polling import wait_until
from testkit.ports import free_port
from testkit.servers import Server
from tests.support.tls.certificates import Authority
from tests.support.tls.secure_members import SecureMember
from tests.support.tools.doctor_reports import (
    WAIT_S,
    YEAR,
    Report,
    command,
    ctl,
    enable_auth,
    finding,
    flags_of,
    has,
    own_route,
    run,
    running,
    until,
)

pytestmark = pytest.mark.timeout(300)


def page(member: Server, target: str) -> str:
    with urllib.request.urlopen(f"http://127.0.0.1:{member.port}{target}", timeout=WAIT_S) as got:
        return got.read().decode()


def anonymous_facts(member: Server) -> bytes:
    return base64.b64decode(json.loads(page(member, "/petcd/state?facts"))["facts"])


def first(report: Report) -> str:
    incidents = [f for f in report["findings"] if not f["code"].startswith("slow_")]
    return f"{incidents[0]['code']}: {incidents[0]['problem']}" if incidents else ""


def test_a_warning_reaches_doctor_the_console_and_the_metrics_until_its_cause_ends(
    tmp_path: Path,
) -> None:
    (hook := tmp_path / "hook").write_text("echo secret; exit 3")
    (logs := tmp_path / "logs").mkdir()
    flags = (f"--backup-dir={tmp_path}/backup", f"--backup-hook=sh {hook}", "--log-level=fatal")
    with running(
        [Server("petcd", *flags, "--quota-backend-bytes=100000000", f"--audit-log={logs}/audit")]
    ) as (member,):
        for ask in (command(member), own_route(member)):
            report = finding(ask, "backup_hook_failing", details="result exit code 3")
            assert "secret" not in json.dumps(report)
        assert 'petcd_condition{code="backup_hook_failing"' in page(member, "/metrics")
        hook.write_text("exit 0")
        until(ask, lambda report: "conditions" in report["passed"])
        shutil.rmtree(logs)
        finding(ask, "file_unusable", path=str(logs))
        logs.mkdir()
        until(ask, lambda report: "conditions" in report["passed"])
        assert "petcd_condition{" not in page(member, "/metrics")


def test_a_configuration_file_that_would_fail_the_next_start_is_reported(tmp_path: Path) -> None:
    member, path = Server("petcd"), tmp_path / "etcd.yaml"
    url = f"http://127.0.0.1:{member.port}"
    text = f"data-dir: {tmp_path}/data\nlisten-client-urls: {url}\nadvertise-client-urls: {url}\n"
    path.write_text(text := f"{text}listen-peer-urls: {member.peer_url}\nsnapshot-cuont: 5\n")
    member.flags = (f"--config-file={path}",)
    with running([member]):
        assert "snapshot-cuont" in json.dumps(finding(command(member), "setting_ignored"))
        path.write_text(text + "election-timeout: soon\n")
        assert "election-timeout" in first(finding(command(member), "file_unusable"))
        path.write_text(text)
        until(command(member), lambda report: not has(report, "file_unusable"))


def test_a_database_that_the_wal_has_replaced_is_reported() -> None:
    with running([Server("petcd")]) as (member,):
        member.stop()
        (member.folder / "data/member/snap/db").unlink()
        member.spawn()
        finding(command(member), "member_repaired", fault="missing")


@pytest.fixture(scope="class")
def members() -> Iterator[list[Server]]:
    with running(fresh_members(["petcd"] * 3, "--bcrypt-cost=4")) as members:
        enable_auth(members[0])
        yield members


class TestPasswordCluster:
    def test_differing_settings_are_shown_only_to_users(self, members, tmp_path: Path) -> None:
        odd, ask = members[2], command(members[0], "--user=app:secret")
        until(ask, lambda report: "settings" in report["passed"])
        odd.stop()
        odd.flags += ("--max-txn-ops=7", f"--audit-log={tmp_path}/audit")
        odd.spawn()
        report = finding(
            ask, "settings_differ", members="m3", settings="--max-txn-ops, --audit-log"
        )
        assert "--audit-log is not set on m1, m2 but set on m3" in json.dumps(report)
        assert b"max-txn-ops" not in anonymous_facts(odd)

    def test_an_endpoint_that_is_no_member_and_does_not_respond_is_reported(self, members) -> None:
        with socket.create_server(("127.0.0.1", 0)) as silent:
            stray = f"127.0.0.1:{silent.getsockname()[1]}"
            ask = command(members[0], "--user=app:secret", f"--endpoints={stray}")
            finding(ask, "endpoint_unreachable", member=stray)

    def test_an_application_whose_requests_keep_failing_is_reported(self, members) -> None:
        def ask() -> Report:
            run(etcdctl, *flags_of(members[0]), "--user=app:secret", "watch", "key")
            with suppress(OSError):
                url = f"http://127.0.0.1:{members[1].port}/v3/kv/range"
                urllib.request.urlopen(url, b'{"key": "YQ=="}', WAIT_S)
            run(etcdctl, *flags_of(members[2]), "--user=root:secret", "get", "--rev=999", "key")
            return command(members[0], "--user=app:secret")()

        report = finding(ask, "requests_rejected", member="m1")
        assert "method Watch, etcdserver: permission denied" in json.dumps(report)
        assert "name is empty" in json.dumps(finding(ask, "requests_rejected", member="m2"))
        report = finding(ask, "requests_rejected", member="m3")
        assert "future revision" in json.dumps(report)
        assert b"127.0.0.1" not in anonymous_facts(members[0])

    def test_a_member_that_cannot_start_says_why(self, members) -> None:
        victim, ask = members[2], command(members[0], "--user=app:secret", "--dial-timeout=1s")

        def fails_with(text: str, *flags: str) -> None:
            subprocess.run([*victim.command(), *flags], capture_output=True, check=False)
            assert first(until(ask, lambda report: text in first(report))).startswith(
                "member_exited"
            )

        victim.stop()
        until(ask, lambda report: "graceful" in first(report))
        with socket.create_server(("127.0.0.1", victim.port)):
            fails_with("address already in use")
        fails_with("election-timeout", "--election-timeout=soon")
        fails_with("cannot set up logging", f"--log-outputs={victim.folder}/missing/log")
        facts = anonymous_facts(members[0])
        assert b"No such file or directory" in facts and b"missing/log" not in facts
        victim.spawn()
        ctl(victim, "--user=root:secret get key")
        until(ask, lambda report: report["failure_tolerance"])
        victim.kill()
        report = until(ask, lambda report: "abrupt" in first(report))
        assert not has(report, "member_exited")


def test_a_member_that_keeps_restarting_is_reported_with_the_kind_of_its_exit() -> None:
    with running(fresh_members(["petcd", "etcd"])) as (witness, victim):
        ask = command(witness, "--skip=hashes")
        for stop, text in (
            (victim.kill, "abrupt"),
            (victim.stop, "graceful"),
            (victim.kill, "abrupt"),
        ):
            report = until(ask, lambda report: report["healthy_voters"] == 2)
            assert not has(report, "member_restarting")
            stop()
            until(ask, lambda report, text=text: text in first(report))
            victim.spawn()
        report = until(ask, lambda report: report["has_quorum"])
        assert has(report, "member_restarting", member="m2")


async def relay(member: Server, port: int, drops: threading.Event) -> asyncio.Server:
    """Forward to a member's peer port. While `drops` is set, a large response stalls."""

    async def copy(source, sink, may_stall: bool) -> None:
        with suppress(OSError), closing(sink):
            while data := await source.read(65536):
                if may_stall and drops.is_set() and len(data) > 4000:
                    await source.read()
                    return
                sink.write(data)

    async def serve(reader, writer) -> None:
        with suppress(OSError), closing(writer):
            from_member, to_member = await asyncio.open_connection("127.0.0.1", member.peer_port)
            await asyncio.gather(copy(reader, to_member, False), copy(from_member, writer, True))

    return await asyncio.start_server(serve, "127.0.0.1", port)


def has_probed_twice(member: Server) -> bool:
    with urlopen(f"http://127.0.0.1:{member.port}/metrics", timeout=30) as page:
        counts = re.findall(rb"peer_round_trip_time_seconds_count\S+ (\d+)", page.read())
    return sum(int(count) >= 2 for count in counts) == 2


def test_dropped_large_packets_are_named_before_any_large_write() -> None:
    members, drops, port = fresh_members(["petcd"] * 3), threading.Event(), free_port()
    victim, ask = members[2], command(members[0], "--skip=hashes")
    victim.flags += (f"--listen-peer-urls={victim.peer_url}",)
    victim.peer_url = f"http://127.0.0.1:{port}"

    def scenario() -> None:
        with running(members):
            # After two probes, only doctor's request makes the members test their links again.
            wait_until(lambda: all(map(has_probed_twice, members)), timeout_s=60)
            drops.set()
            report = finding(ask, "link_drops_packets", member="m3", peer="m1, m2")
            assert first(report).startswith("link_drops") and not report["failure_tolerance"]
            drops.clear()
            until(
                ask, lambda report: report["failure_tolerance"] and "conditions" in report["passed"]
            )

    async def main() -> None:
        with closing(await relay(victim, port, drops)):
            await asyncio.to_thread(scenario)
        await asyncio.gather(*asyncio.all_tasks() - {asyncio.current_task()})

    asyncio.run(main())


def test_advice_carries_the_credentials_of_the_environment(tmp_path: Path) -> None:
    member, out = SecureMember("petcd", Authority(tmp_path, days=YEAR), "m1"), io.BytesIO()
    words = member.etcdctl_flags()
    variables = {f"ETCDCTL_{words[at][2:].upper()}": words[at + 1] for at in (0, 2, 4, 6)}
    with running([member]):
        petcd_runner.run(["doctor"], variables, console := Console(io.BytesIO(), out, out))
        console.flush()
    assert f"ETCDCTL_CACERT={variables['ETCDCTL_CACERT']} " in out.getvalue().decode()


def test_a_member_without_its_peer_certificate_uses_the_client_port(tmp_path: Path) -> None:
    authority = Authority(tmp_path, days=YEAR)
    members = [SecureMember("petcd", authority, name) for name in ("m1", "m2")]
    with running(list(members)):
        survivor, victim = members
        victim.stop()
        root = authority.sign("root")
        (path := tmp_path / "etcd.yaml").write_text(
            f"data-dir: {victim.folder}/data\ninitial-advertise-peer-urls: {victim.peer_url}\n"
            f"join: https://127.0.0.1:{survivor.port}\njoin-trusted-ca-file: {authority.ca}\n"
            f"join-cert-file: {root.cert}\njoin-key-file: {root.key}\n"
            f"peer-transport-security:\n  cert-file: {tmp_path}/missing.pem\n  key-file: x\n"
            "quota-backend-bytes: [\n"
        )
        program = [sys.executable, "-m", "petcd.cli.etcd", f"--config-file={path}"]
        subprocess.run(program, capture_output=True, check=False)
        assert "invalid YAML" in first(finding(command(survivor), "member_exited", member="m2"))


def test_an_advertised_client_url_without_its_member_is_reported() -> None:
    members = fresh_members(["petcd"] * 3)
    members[2].flags += (f"--advertise-client-urls=http://127.0.0.1:{free_port()}",)
    with running(members):
        finding(command(members[2]), "client_url_wrong", member="m3")


def test_a_host_name_is_shown_with_its_addresses(monkeypatch: pytest.MonkeyPatch) -> None:
    real = socket.getaddrinfo
    monkeypatch.setattr(socket, "getaddrinfo", lambda host, *more: real("127.0.0.7", *more))
    for host, expected in ("m1.test", {"m1.test": ["127.0.0.7"]}), ("127.0.0.7", {}):
        assert asyncio.run(resolve(parse_endpoint(f"http://{host}:2379"), WAIT_S)) == expected


def test_a_client_whose_certificate_keeps_being_rejected_is_reported(tmp_path: Path) -> None:
    (tmp_path / "other").mkdir()
    stranger = Authority(tmp_path / "other", days=YEAR).sign("app")
    with running([SecureMember("petcd", Authority(tmp_path, days=YEAR), "m1")]) as (member,):
        wrong = (*member.etcdctl_flags(), f"--cert={stranger.cert}", f"--key={stranger.key}")

        def ask() -> Report:
            run(petcd_runner, "doctor", *wrong)
            return command(member)()

        finding(ask, "client_rejected", member="m1")
        plain = run(petcd_runner, "doctor", "-wjson", f"--endpoints=127.0.0.1:{member.port}")
        assert "HTTP request to an HTTPS server" in plain[1]


def test_too_many_pings_and_calls_to_a_disabled_api_are_reported() -> None:
    pings = PREFACE + frame(4, 0, bytes(4), b"") + frame(6, 0, bytes(4), bytes(8)) * 9
    with running([Server("petcd", "--enable-v2=false")]) as (member,):

        def is_reported() -> bool:
            with socket.create_connection(("127.0.0.1", member.port), WAIT_S) as connection:
                connection.sendall(pings)
                while b"too_many_pings" not in (received := connection.recv(9999)):
                    assert received
            with pytest.raises(urllib.error.HTTPError) as raised:
                page(member, "/v2/keys/secret")
            raised.value.close()
            metrics = page(member, "/metrics")
            return '"client_rejected"' in metrics and '"requests_rejected"' in metrics

        wait_until(is_reported, interval_s=0.5)
        text = json.dumps(command(member)())
        assert "too_many_pings" in text and "API /v2/" in text and "secret" not in text


def with_shim(members: list[Server], faults: Path) -> list[Server]:
    for each in members:
        each.program = [sys.executable, str(SHIM), str(faults)]
    return members


def test_slow_syncs_are_reported_although_most_syncs_are_fast(tmp_path: Path) -> None:
    with running(with_shim([Server("petcd")], faults := tmp_path / "faults")) as (member,):

        def ask() -> Report:
            faults.write_text('{"sync_s": 1.1}')
            ctl(member, "put key slow")
            faults.unlink()
            for _ in range(10):
                ctl(member, "put key fast")
            return command(member)()

        until(ask, lambda report: has(report, "slow_syncs") and not has(report, "slow_disk"))


def test_a_clock_step_on_all_members_causes_no_incident(tmp_path: Path) -> None:
    def is_quiet(report: Report) -> bool:  # A busy machine makes any member slow.
        return all(
            f["kind"] == "setup" or f["code"].startswith("slow_") for f in report["findings"]
        )

    members = fresh_members(["petcd"] * 3, f"--backup-dir={tmp_path}/backup")
    with running(with_shim(members, faults := tmp_path / "faults")):
        ask = command(members[0], "--skip=auth,tls,space")
        until(ask, is_quiet)
        for step_s in (-30 * 86_400, 30 * 86_400):
            (new := tmp_path / "new").write_text(json.dumps({"clock_s": step_s}))
            new.replace(faults)
            ctl(members[0], "put key value")
            assert not has(ask(), "scrub_overdue")
            time.sleep(9)  # Two probes, four seconds apart, would show a drift.
            assert not has(ask(), "clock_drift")
            until(ask, is_quiet)
        assert all("petcd_backup_failures_total 0" in page(each, "/metrics") for each in members)


def test_the_fallback_starts_a_member_again_if_its_data_is_intact() -> None:
    with running(fresh_members(["petcd"] * 3)) as (witness, _, victim):
        victim.stop()
        report = until(command(witness), lambda report: "--expect-lost" in json.dumps(report))
        steps = [step["command"] for each in report["findings"] for step in each["fallback"]]
        check = next(each for each in steps if "--expect-lost" in each)
        script = 'systemctl() { echo "$@"; }; etcdutl() { "$0" -m petcd.cli.etcdutl "$@"; }\n'
        words = ["sh", "-c", f"ETCD_DATA_DIR=$1; {script}{check}", sys.executable]
        ended = subprocess.run([*words, victim.folder / "data"], capture_output=True, text=True)
        assert "intact" in ended.stderr
        assert (ended.returncode, ended.stdout) == (1, "start --no-block etcd\n")


def test_a_sole_member_reports_its_crashes_but_not_its_restarts() -> None:
    with running([Server("petcd")]) as (member,):
        ask = command(member)
        for stop in (member.kill, member.stop, member.kill, member.kill):
            assert not has(ask(), "member_restarting")
            stop()
            member.spawn()
            ctl(member, "get key")
        found = finding(ask, "member_restarting")["findings"][0]
        assert "started 3 times" in found["problem"]
        subprocess.run(["sh", "-c", found["commands"][-1]["command"]], check=True)
        until(ask, lambda report: not has(report, "member_restarting"))


def test_a_client_certificate_is_reported_until_it_is_renewed(tmp_path: Path) -> None:
    authority, code = Authority(tmp_path, days=YEAR), "client_certificate_expiring"
    member = SecureMember("petcd", authority, "m1")
    authority.sign("root", days=YEAR)
    with running([member]):

        def connect(days: int) -> None:
            pair = authority.sign("billing", days=(-28, days))
            run(etcdctl, *flags_of(member), f"--cert={pair.cert}", f"--key={pair.key}", "get", "k")

        enable_auth(member)
        ask = command(member, "--user=root:secret")
        assert not has(ask(), code)
        finding(lambda: connect(2) or ask(), code, details='"billing" from 127.0.0.1')
        assert "billing" not in json.dumps(finding(command(member, "--user=app:secret"), code))
        until(lambda: connect(365) or ask(), lambda report: not has(report, code))


def test_a_verification_without_scratch_space_does_not_blame_the_backup(tmp_path: Path) -> None:
    (scratch := tmp_path / "scratch").mkdir()
    flags = (f"--backup-dir={tmp_path}/backup", f"--backup-verify-dir={scratch}")
    with running([Server("petcd", *flags, "--backup-verify-interval=2s")]) as (member,):
        ask, code = command(member), "backup_verification_incomplete"
        moved = scratch.rename(tmp_path / "moved")
        assert not has(finding(ask, code, "warning"), "backup_verification_failed")
        moved.rename(scratch)
        until(ask, lambda report: not has(report, code))
