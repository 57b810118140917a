"""`petcd init`: who trusts whom with the files that it makes, whatever was done to them."""

import datetime
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
import yaml
from cryptography import x509
from cryptography.x509.oid import ExtendedKeyUsageOID

from petcd.cli.etcd_member import banner
from petcd.server.config.settings import load_config
from petcd.tools.cluster_files import folder as folder_module
from petcd.tools.cluster_files.members import members_from
from petcd.transport.tls.contexts import TlsSettings
from petcd.transport.tls.self_check import handshake_failure
from tests.support.tools.petcd_commands import run_init as run

SERVER, CLIENT = ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH
THREE = ["--member=m1=10.0.0.1,node1.example", "--member=m2=10.0.0.2", "--member=m3=fd00::3"]
LATER = datetime.datetime.now(datetime.UTC) + datetime.timedelta(days=300)


@pytest.fixture
def made(tmp_path: Path) -> Path:
    """Two members on this machine, and the client root."""
    assert run([str(tmp_path / "tls"), "--member=m1=127.0.0.1,a.example,m2=127.0.0.1"]) == 0
    return tmp_path / "tls"


def contents(folder: Path) -> dict[str, bytes]:
    files = [path for path in folder.rglob("*") if path.is_file()]
    return {str(path.relative_to(folder)): path.read_bytes() for path in files}


def certificate(path: Path) -> x509.Certificate:
    return x509.load_pem_x509_certificates(path.read_bytes())[0]


def uses(path: Path) -> list[x509.ObjectIdentifier]:
    return list(certificate(path).extensions.get_extension_for_class(x509.ExtendedKeyUsage).value)


def hosts(path: Path) -> set[str]:
    names = certificate(path).extensions.get_extension_for_class(x509.SubjectAlternativeName)
    return {str(name.value) for name in names.value}


def settings(identity: Path, trusted: Path) -> TlsSettings:
    pair = {"cert_file": str(identity), "key_file": str(identity)}
    return TlsSettings(trusted_ca_file=str(trusted), client_cert_auth=True, **pair)


def handshake(server: TlsSettings, client: TlsSettings) -> str:
    """What goes wrong when one connects to the other; nothing if both accept."""
    return handshake_failure(server, client, "127.0.0.1") or ""


def everyone_connects(folder: Path, client: TlsSettings | None = None) -> bool:
    """Members to each other on their peer ports, and the client root to all."""
    members = sorted((folder / "members").iterdir())
    client = client or settings(folder / "clients/root.pem", folder / "ca.pem")
    peers = [settings(member / "peer.pem", member / "peer-ca.pem") for member in members]
    ports = [settings(member / "server.pem", member / "ca.pem") for member in members]
    faults = [handshake(one, other) for one in peers for other in peers]
    faults += [handshake(port, client) for port in ports]
    return not any(faults)


def test_certificates_are_for_the_hosts_and_the_uses_that_were_asked_for(tmp_path: Path) -> None:
    assert run([str(tmp_path / "tls"), *THREE, "--client=root,alice", "--days=90"]) == 0
    first = tmp_path / "tls/members/m1"
    assert uses(first / "server.pem") == [SERVER] and uses(first / "peer.pem") == [SERVER, CLIENT]
    assert uses(tmp_path / "tls/clients/alice.pem") == [CLIENT]
    assert hosts(first / "peer.pem") == {"10.0.0.1", "node1.example"}
    assert hosts(first / "server.pem") == hosts(first / "peer.pem") | {
        *("localhost", "127.0.0.1", "::1")
    }
    whole = certificate(first / "server.pem")
    assert (whole.not_valid_after_utc - whole.not_valid_before_utc).days == 90
    files = [path for path in (tmp_path / "tls").rglob("*") if path.is_file()]
    assert files and {path.stat().st_mode & 0o777 for path in files} == {0o600}


def test_members_of_one_machine_may_connect_from_any_of_its_local_addresses(made: Path) -> None:
    assert hosts(made / "members/m2/peer.pem") == {"127.0.0.1", "localhost", "::1"}


def test_the_configuration_is_one_that_a_member_starts_with(made: Path) -> None:
    config = load_config(["--config-file", str(made / "members/m2/etcd.yaml")], {})
    assert config.name == "m2" and config.data_dir == str(made.parent / "m2.etcd")
    assert config.listen_client_urls == ("https://127.0.0.1:2381",)
    assert config.initial_cluster == "m1=https://127.0.0.1:2380,m2=https://127.0.0.1:2382"
    assert config.client_tls.client_cert_auth and config.peer_tls.client_cert_auth
    assert handshake(config.peer_tls, config.peer_client_tls) == ""
    assert everyone_connects(made)


def test_the_banner_of_a_tls_member_shows_the_required_client_flags(made: Path) -> None:
    text = banner(load_config(["--config-file", str(made / "members/m1/etcd.yaml")], {}), "member")
    needed = "--cacert CA --cert CERT --key KEY"
    assert f"etcdctl --endpoints https://127.0.0.1:2379 {needed} put hello world" in text
    assert f"curl {needed} https://127.0.0.1:2379/health" in text
    urls = ("--listen-client-urls=https://127.0.0.1:1", "--advertise-client-urls=https://a:1")
    text = banner(load_config(["--auto-tls", "--data-dir=/d", *urls], {}), "member")
    assert "curl --cacert /d/fixtures/client/cert.pem https://127.0.0.1:1/health" in text


def test_the_banner_and_init_say_how_to_open_the_console(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    def text(*flags: str, kind: str = "member") -> str:
        return banner(load_config(flags, {}), kind)

    assert run([str(tmp_path / "tls")]) == 0
    told, command = capsys.readouterr().out, "petcd console --endpoints https://127.0.0.1:2379 "
    assert "https://127.0.0.1:2379/console" in told and f"{command}--cacert {tmp_path}" in told
    assert command in text("--config-file", str(tmp_path / "tls/members/m1/etcd.yaml"))
    urls = ("--listen-client-urls=http://0.0.0.0:1", "--advertise-client-urls=http://a:1")
    assert "console   http://127.0.0.1:1/console\n" in text(*urls)
    assert "//127.0.0.1:2/console" in text(*urls, "--listen-client-http-urls=http://127.0.0.1:2")
    assert "/console" not in text(*urls, "--console=false") + text(*urls, kind="proxy")


def test_a_client_s_certificate_never_opens_the_peer_port(made: Path) -> None:
    port = settings(made / "members/m1/peer.pem", made / "members/m1/peer-ca.pem")
    client = settings(made / "clients/root.pem", made / "members/m1/peer-ca.pem")
    assert "unable to get local issuer certificate" in handshake(port, client)


def test_members_on_other_hosts_get_their_files_by_lines_to_paste(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run([str(tmp_path / "tls"), *THREE]) == 0
    told = capsys.readouterr().out
    folder = f"{tmp_path}/tls/members"
    assert f"ssh root@10.0.0.1 mkdir -p /etc/etcd && scp -r {folder}/m1 root@10.0.0.1:" in told
    assert f"scp -r {folder}/m3 root@[fd00::3]:/etc/etcd/" in told
    assert "  etcd --config-file /etc/etcd/m3/etcd.yaml\n" in told
    assert "--endpoints https://10.0.0.1:2379,https://10.0.0.2:2379,https://[fd00::3]:2379" in told
    values = yaml.safe_load((tmp_path / "tls/members/m3/etcd.yaml").read_text())
    assert values["data-dir"] == "/var/lib/etcd/m3.etcd"
    assert values["peer-transport-security"]["cert-file"] == "/etc/etcd/m3/peer.pem"


def test_existing_files_are_extended_and_never_replaced(
    made: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    before = contents(made)
    for words in [[], ["--client=root"], ["--member=m1=127.0.0.1"], ["--client=bob,root"]]:
        assert run([str(made), *words]) == 1
    assert contents(made) == before
    assert run([str(made), "--client=bob", "--member=m3=127.0.0.1"]) == 0
    assert "member add m3 --peer-urls https://127.0.0.1:2384" in capsys.readouterr().out
    assert before.items() < contents(made).items()
    values = yaml.safe_load((made / "members/m3/etcd.yaml").read_text())
    assert values["initial-cluster-state"] == "existing"
    assert values["initial-cluster"].count("https://127.0.0.1:238") == 3
    assert everyone_connects(made, settings(made / "clients/bob.pem", made / "ca.pem"))


def test_an_unrelated_directory_is_not_modified(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "mine").write_text("")
    for words in [[], ["--renew"], ["--list"]]:
        assert run([str(tmp_path), *words]) == 1
    assert "choose another directory" in capsys.readouterr().err
    assert os.listdir(tmp_path) == ["mine"]


def test_renewing_makes_new_keys_for_the_same_names_and_only_when_it_is_time(made: Path) -> None:
    server, authority = made / "members/m1/server.pem", contents(made)["ca.key"]
    before, old = contents(made), certificate(server)
    assert run([str(made), "--renew"]) == 0 and contents(made) == before
    server.chmod(0o640)
    assert run([str(made), "--renew"], LATER) == 0
    assert server.stat().st_mode & 0o777 == 0o640  # its group may be that of the service
    new = certificate(server)
    assert new.public_key() != old.public_key()
    assert new.not_valid_after_utc > old.not_valid_after_utc + datetime.timedelta(days=299)
    assert hosts(server) == {"127.0.0.1", "a.example", "localhost", "::1"}
    assert uses(server) == [SERVER] and contents(made)["ca.key"] == authority
    assert run([str(made), "--renew", "--all"]) == 0
    assert certificate(server) != new and everyone_connects(made)


def test_ca_rotation_takes_two_steps_and_members_with_old_files_still_connect(made: Path) -> None:
    late = made.parent / "late"
    shutil.copytree(made, late)
    client = settings(late / "clients/root.pem", late / "ca.pem")
    assert run([str(made), "--end-old-ca"]) == 1
    assert run([str(made), "--new-ca"]) == 0
    assert everyone_connects(made) and everyone_connects(made, client)
    shutil.copytree(made / "members/m1", late / "members/m1", dirs_exist_ok=True)
    assert everyone_connects(late)  # m2 has its former files
    assert run([str(made), "--new-ca"]) == 1  # this step is done
    assert run([str(made), "--end-old-ca"]) == 0
    assert everyone_connects(made) and not everyone_connects(made, client)
    assert contents(made)["ca.pem"].count(b"BEGIN") == 1


def test_ending_a_rotation_reports_no_renewal_and_asks_to_distribute_the_files(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    folder = tmp_path / "tls"
    assert run([str(folder), *THREE]) == 0 and run([str(folder), "--new-ca"]) == 0
    authority = certificate(folder / "ca.key")
    capsys.readouterr()
    assert run([str(folder), "--end-old-ca"]) == 0
    output = capsys.readouterr().out
    assert "updated ca.key" in output and "renewed" not in output
    assert "Distribute the files again" in output and output.count("/*.pem ") == 3
    assert certificate(folder / "ca.key") == authority


class Killed(BaseException):
    """Ends a run at a write."""


@pytest.mark.parametrize("step", ["--new-ca", "--end-old-ca", "--renew --all"])
def test_a_run_interrupted_at_any_write_leaves_consistent_files(
    made: Path, monkeypatch: pytest.MonkeyPatch, step: str
) -> None:
    if step == "--end-old-ca":
        assert run([str(made), "--new-ca"]) == 0
    replace_file = folder_module.replace_file
    for writes in range(1, 5):
        left = writes

        def write(path: str, data: bytes) -> None:
            nonlocal left
            left -= 1
            if left < 0:
                raise Killed
            replace_file(path, data)

        monkeypatch.setattr(folder_module, "replace_file", write)
        with pytest.raises(Killed):
            run([str(made), *step.split()])
        assert everyone_connects(made), f"after {writes} writes"
    monkeypatch.setattr(folder_module, "replace_file", replace_file)
    assert run([str(made), *step.split()]) == 0
    assert everyone_connects(made)


def test_creating_the_directory_is_atomic(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(path: str, data: bytes) -> None:
        raise OSError(28, "No space left on device", path)

    with monkeypatch.context() as patched:
        patched.setattr(folder_module, "configuration", lambda values: fail("etcd.yaml", b""))
        assert run([str(tmp_path / "tls")]) == 1
    assert os.listdir(tmp_path) == []
    (tmp_path / "tls/.part").mkdir(parents=True)  # of a run that was killed
    (tmp_path / "tls/members/m7").mkdir(parents=True)
    (tmp_path / "tls/peer-ca.key").write_text("half")
    assert run([str(tmp_path / "tls")]) == 0
    assert os.listdir(tmp_path / "tls/members") == ["m1"] and everyone_connects(tmp_path / "tls")
    assert not (tmp_path / "tls/.part").exists()


def test_an_empty_folder_is_used_as_it_is(tmp_path: Path) -> None:
    """It may be a mount point, or another user may own its parent."""
    before = tmp_path.stat().st_ino
    assert run([str(tmp_path)]) == 0
    assert tmp_path.stat().st_ino == before and everyone_connects(tmp_path)


def test_the_list_shows_subjects_and_expiry(made: Path, capsys: pytest.CaptureFixture[str]) -> None:
    capsys.readouterr()
    assert run([str(made), "--list"], LATER) == 0
    lines = {line.split()[0]: line for line in capsys.readouterr().out.splitlines()}
    assert sorted(lines) == sorted(
        ["FILE", "ca.key", "peer-ca.key", "clients/root.pem"]
        + [f"members/{name}/{role}.pem" for name in ("m1", "m2") for role in ("server", "peer")]
    )
    assert "m1 (127.0.0.1, a.example, localhost, ::1)" in lines["members/m1/peer.pem"]
    assert lines["clients/root.pem"].endswith("64 days, soon")


@pytest.mark.parametrize(
    ("words", "text"),
    [
        (["--member=10.0.0.1"], "expected --member NAME=HOST, not '10.0.0.1'"),
        (["--member=m1="], "neither an address nor a host name: ''"),
        (["--member=m1=0.0.0.0"], "0.0.0.0 cannot be advertised"),
        (["--member=m1=1.2.3"], "neither an address nor a host name: '1.2.3'"),
        (["--member=m1=fe80::1%eth0"], "neither an address nor a host name: 'fe80::1%eth0'"),
        (["--member=m1=a:0"], "a port from 1 to 65534, not 'a:0'"),
        (["--member=../m=a"], "a name must be 1 to 64 letters"),
        (["--member=m=a,m=b"], "duplicate member name m"),
        (["--member=m=a:5,n=a:6"], "another member uses a:6, or the port next to it"),
        (["--client=root,a/b"], "a name must be 1 to 64 letters"),
        (["--client=app"], "is not a petcd init directory"),
        (["--set=pre-vote=true"], "is not a petcd init directory"),
        (["--days=0"], "--days must be from 1 to 3650"),
        (["--renew", "--new-ca"], "--renew cannot be combined with --new-ca"),
        (["--renew", "--client=a"], "--client cannot be combined with --renew"),
        (["--all"], "--all requires --renew"),
        (["--renew"], "pass the cluster's directory, or restore a lost one"),
        (["--member=m4=10.0.0.4"], "is not a petcd init directory"),
        (["--member=node21=a"], "is not a petcd init directory"),
        (["--lost"], "--lost requires --retire"),
        (["typo", "--member=etcd-04=a,etcd-05=b"], "is not a petcd init directory"),
        (["a", "b"], "expected one directory, got a b"),
        (["--bits=1"], "unknown flag: --bits"),
    ],
    ids=lambda value: " ".join(value) if isinstance(value, list) else "",
)
def test_invalid_arguments_give_a_one_line_error_and_create_nothing(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    words: list[str],
    text: str,
) -> None:
    monkeypatch.chdir(tmp_path)
    assert run(words) in (1, 2)
    told = capsys.readouterr()
    assert text in told.err and told.err.count("\n") == 1 and not told.out
    assert os.listdir(tmp_path) == []


def test_an_expiring_ca_is_reported_and_an_expired_ca_is_replaced(
    made: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    years = datetime.timedelta(days=3400), datetime.timedelta(days=3700)
    now = datetime.datetime.now(datetime.UTC)
    assert run([str(made), "--renew"], now + years[0]) == 0
    assert "rotate it before then with --new-ca" in capsys.readouterr().out
    assert run([str(made), "--renew"], now + years[1]) == 1
    assert ": replace it with --new-ca" in capsys.readouterr().err
    assert run([str(made), "--new-ca"], now + years[1]) == 0
    assert run([str(made), "--renew"], now + years[1]) == 0


def test_later_certificates_keep_the_chosen_lifetime(tmp_path: Path) -> None:
    def days(*words: str) -> list[int]:
        assert run([str(tmp_path), *words]) == 0
        found = map(certificate, sorted(tmp_path.glob("clients/*.pem")))
        return [(each.not_valid_after_utc - each.not_valid_before_utc).days for each in found]

    assert days("--days=3000") == [3000]
    assert days("--client=a", "--days=7") == [7, 3000]
    assert days("--client=b") == days("--renew", "--all") == days("--new-ca") == [7, 3000, 3000]
    assert days("--renew", "--all", "--days=90") == days("--renew", "--all") == [90] * 3


def test_a_run_inside_the_directory_creates_no_second_cluster(
    made: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    before = contents(made)
    monkeypatch.chdir(made / "members")
    assert run(["--member=web1=10.0.0.4"]) == 1 and contents(made) == before


@pytest.mark.parametrize("word", ["--client=app", "--member=web=10.0.0.4"])
def test_an_empty_directory_gets_a_new_cluster(tmp_path: Path, word: str) -> None:
    assert run([str(tmp_path), word]) == 0


def test_one_member_without_a_number_creates_a_cluster(tmp_path: Path) -> None:
    assert run([str(tmp_path / "new"), "--member=web=10.0.0.4"]) == 0


def test_root_adds_a_member(made: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert run([str(made), "--client=alice", "--member=m3=127.0.0.1"]) == 0
    assert "clients/root.pem member add" in capsys.readouterr().out


def test_a_corrupt_file_is_named(made: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (made / "ca.key").write_bytes((made / "ca.key").read_bytes()[:100])
    assert run([str(made), "--client=bob"]) == 1
    assert f"{made}/ca.key cannot be used: it contains no private key" in capsys.readouterr().err


def test_hosts_are_read_with_and_without_ports() -> None:
    words = ["a=[::1]:2479", "b=::1", "c=h.example:5", "c.example", "d=[::1]", "e=10.0.0.1"]
    places = [member.place for member in members_from(words)]
    assert [(place.host, place.client_port, place.peer_port) for place in places] == [
        *(("::1", 2479, 2480), ("::1", 2481, 2482), ("h.example", 5, 6)),
        *(("::1", 2483, 2484), ("10.0.0.1", 2379, 2380)),
    ]


def test_help_and_the_other_commands_do_not_wait_for_cryptography() -> None:
    command = [sys.executable, "-X", "importtime", "-m", "petcd.cli.petcd", "init", "--help"]
    done = subprocess.run(command, capture_output=True, text=True, check=True, timeout=60)
    assert "petcd init --renew" in done.stdout and "cryptography" not in done.stderr.split()
