"""`petcd register` and its checks."""

import io
import os
import signal
import socket
import ssl
import subprocess
import sys
from functools import partial
from http.server import HTTPServer, SimpleHTTPRequestHandler
from pathlib import Path
from threading import Event, Thread

import pytest

import petcd
from petcd.cli.ctl.console import Console
from petcd.cli.petcd_runner import run
from petcd.cli.recipes.register import parse_service, read_services, reporting, weight_problem
from petcd.tools.health_checks import command_check, http_check, tcp_check, with_timeout
from tests.support.tls.certificates import Authority


def test_services_stay_registered_until_the_process_exits(
    petcd_server: petcd.Server, tmp_path: Path
) -> None:
    file = tmp_path / "services.yaml"
    file.write_text(
        "- {name: web, address: 'a:80', metadata: {weight: '3'}, command: 'true'}\n"
        "- {name: ill, address: 'a:81', command: 'false'}\n"
        "- {name: web, address: 'b:80'}\n"
    )
    flags = [f"--endpoints={petcd_server.endpoint}", f"--file={file}"]
    command = [sys.executable, "-m", "petcd.cli.petcd", "register", *flags]
    with (
        petcd.Client(petcd_server.endpoint) as client,
        subprocess.Popen(command, stderr=subprocess.PIPE) as process,
    ):
        try:
            for services in client.registry().watch():
                if len(services) == 2:
                    break
            assert [(each.address, dict(each.metadata)) for each in services] == [
                ("a:80", {"weight": 3}),
                ("b:80", {}),
            ]
            process.send_signal(signal.SIGTERM)
            _, err = process.communicate(timeout=30)
        finally:
            process.kill()
        assert (process.returncode, err) == (
            0,
            b"ill at a:81 is deregistered: its health check failed\n",
        )
        assert client.registry().discover() == []


def test_a_tcp_check_passes_while_the_port_is_listening() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        check = tcp_check(f"127.0.0.1:{server.getsockname()[1]}")
        assert check()
    with pytest.raises(OSError):
        check()


@pytest.mark.parametrize(
    ("path", "is_healthy"), [("/health", True), ("/health?für=a b", True), ("/no-such-page", False)]
)
def test_an_http_check_depends_on_the_status_code(
    petcd_server: petcd.Server, path: str, is_healthy: bool
) -> None:
    assert http_check(f"{petcd_server.endpoint}{path}")() is is_healthy


def test_an_https_check_accepts_a_private_ca_without_key_identifiers(
    tmp_path: Path, monkeypatch
) -> None:
    """Python 3.13 and later reject such a CA by default, unlike Go and earlier Python versions."""
    authority = Authority(tmp_path)
    pair = authority.sign("web")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(pair.cert, pair.key)
    with HTTPServer(("127.0.0.1", 0), partial(SimpleHTTPRequestHandler, directory=tmp_path)) as web:
        web.socket = context.wrap_socket(web.socket, server_side=True)
        Thread(target=web.serve_forever, daemon=True).start()
        url = f"https://127.0.0.1:{web.server_port}/"
        try:
            with pytest.raises(ssl.SSLCertVerificationError):
                http_check(url)()
            monkeypatch.setenv("SSL_CERT_FILE", str(authority.ca))
            assert http_check(url)()
        finally:
            web.shutdown()


def test_a_check_has_one_overall_timeout(monkeypatch) -> None:
    monkeypatch.setattr("petcd.tools.health_checks.TIMEOUT_S", 0.01)
    ended, asked = Event(), []
    check = with_timeout(lambda: asked.append(1) or ended.wait())
    for _ in range(2):
        with pytest.raises(TimeoutError, match="timed out"):
            check()
    assert len(asked) == 1
    ended.set()


def test_each_health_change_is_reported_once() -> None:
    told: list[str] = []
    answers = iter([True, False, False, True])
    service = parse_service({"name": "web", "address": "a:80", "command": "true"})
    check = reporting(service._replace(check=lambda: next(answers)), told.append)
    assert check is not None
    assert [check() for _ in range(4)] == [True, False, False, True]
    assert told == [
        "web at a:80 is deregistered: its health check failed",
        "web at a:80 is healthy again",
    ]
    assert command_check("sh -c 'exit 0'")()


@pytest.mark.parametrize(
    ("words", "complaint"),
    [
        (["web"], "register takes a name and an address, or --file"),
        (["web", "a:80", "--tcp=a"], "'a'"),
        (["web", "a:80", "--http=ftp://a"], "'ftp://a' is not a URL with http:// or https://"),
        (["web", "a:80", "--tcp=a:1", "--command=b"], "a service can have only one check"),
        (["web", "a:80", "--metadata=[1]"], "metadata must be an object"),
        (["web", "a:80", "--metadata=" + "[" * 100_000], ""),  # Python's text varies by version.
        (["web", "a:80", '--metadata={"weight": NaN}'], "metadata cannot be stored as JSON"),
        (["web", "a:80", '--metadata={"a": 1, "a": 2}'], "metadata sets 'a' twice"),
        (["--file=/no/such/file"], "/no/such/file: No such file or directory"),
    ],
)
def test_invalid_arguments_give_a_one_line_error(words: list[str], complaint: str) -> None:
    out, err = io.BytesIO(), io.BytesIO()
    assert run(["register", *words], {}, Console(io.BytesIO(), out, err)) == 128
    assert err.getvalue().decode().startswith(f"Error: {complaint}")
    assert err.getvalue().count(b"\n") == 1


def test_a_duplicate_service_in_a_file_is_rejected(tmp_path: Path) -> None:
    err, file = io.BytesIO(), tmp_path / "services.yaml"
    file.write_text("- {name: web, address: 'a:80'}\n" * 2, encoding="utf-8-sig")
    assert run(["register", f"--file={file}"], {}, Console(io.BytesIO(), io.BytesIO(), err)) == 128
    complaint = "service 2: an earlier service has the same name and address"
    assert err.getvalue().decode() == f"Error: {file}: {complaint}\n"


def metadata_of(folder: Path, text: str) -> dict[str, object]:
    file = folder / "services.yaml"
    file.write_text(f"- name: web\n  address: a:80\n  metadata: {{{text}}}\n")
    (fields,) = read_services(str(file))
    return parse_service(fields).metadata


@pytest.mark.parametrize(
    ("text", "weight"), [('"3"', 3), ("' 0.5 '", 0.5), ("1e3", 1000), ("010", 10), ("0", 0)]
)
def test_a_weight_is_the_number_that_was_written(tmp_path: Path, text: str, weight: float) -> None:
    metadata = metadata_of(tmp_path, f"weight: {text}")
    assert metadata == {"weight": weight} and not weight_problem(metadata)


@pytest.mark.parametrize(
    "text", ["weight: high", "weight: '1,5'", "weight: -1", "weight: true", "weight: ", "Weight: 3"]
)
def test_a_weight_that_balancers_cannot_use_is_reported(tmp_path: Path, text: str) -> None:
    assert "weight" in weight_problem(metadata_of(tmp_path, text))


def test_dates_times_and_leading_zeros_stay_as_written(tmp_path: Path) -> None:
    metadata = metadata_of(tmp_path, "built: 2024-01-31, at: 12:30, rack: 010, cores: 8")
    assert metadata == {"built": "2024-01-31", "at": "12:30", "rack": "010", "cores": 8}


def test_a_metadata_key_that_json_would_change_is_rejected(tmp_path: Path) -> None:
    with pytest.raises(ValueError, match="the key True is not a string"):
        metadata_of(tmp_path, "on: call")


def test_a_forgotten_dash_does_not_drop_a_service(tmp_path: Path) -> None:
    file = tmp_path / "services.yaml"
    file.write_text("- name: web\n  address: a:80\n  name: db\n  address: a:5432\n")
    with pytest.raises(ValueError, match="line 3: name is set twice"):
        read_services(str(file))


def test_a_syntax_error_names_the_line_and_an_invisible_cause(tmp_path: Path) -> None:
    file = tmp_path / "services.yaml"
    file.write_text("- name:\xa0web\n  address: a:80\n", encoding="utf-8")
    with pytest.raises(ValueError, match=r"invalid YAML at line 2"):
        read_services(str(file))


def test_a_service_can_override_the_fields_of_an_anchor(tmp_path: Path) -> None:
    file = tmp_path / "services.yaml"
    file.write_text("- &a {name: web, address: a}\n- &b {<<: *a, address: b}\n- {<<: *b, name: db}")
    assert read_services(str(file))[2] == {"name": "db", "address": "b"}


def test_a_user_with_permission_for_one_service_registers_it_in_an_ascii_locale(
    petcd_server: petcd.Server,
) -> None:
    with petcd.Client(petcd_server.endpoint) as client:
        client.roles.add("own")
        client.roles.grant("own", "readwrite", prefix="services/büro/")
        for user, role in (("root", "root"), ("ann", "own")):
            client.users.add(user, "pw")
            client.users.grant(user, role)
        client.users.enable()
    flags = [f"--endpoints={petcd_server.endpoint}", "--user=ann:pw", '--metadata={"weight": "ü"}']
    command = [sys.executable, "-m", "petcd.cli.petcd", "register", "büro", "a:80", *flags]
    env = {**os.environ, "LC_ALL": "C", "PYTHONCOERCECLOCALE": "0"}
    with (
        petcd.Client(petcd_server.endpoint, user="root", password="pw") as client,
        subprocess.Popen(command, env=env, stderr=subprocess.PIPE) as process,
    ):
        try:
            while not (found := client.registry().discover()) and process.poll() is None:
                Event().wait(0.02)
        finally:
            process.terminate()
        err = process.communicate()[1].decode()
    assert [(each.name, dict(each.metadata)) for each in found] == [("büro", {"weight": "ü"})], err
    assert err.startswith('Warning: büro at a:80: weight "ü" is not valid')
