"""The help and errors of `etcd grpc-proxy`."""

import ssl
from pathlib import Path

import pytest

from petcd.cli import etcd_grpc_proxy
from petcd.cli.etcd import run
from petcd.cli.etcd_gateway import StartupError
from petcd.cli.framework.flags import FlagSet
from petcd.proxy.srv_endpoints import remote_of
from petcd.server.observability.log import Logger
from tests.support.tls.certificates import Authority


def test_without_start_it_explains_itself(capsys):
    assert run(["grpc-proxy"]) == 0
    assert "Available Commands:\n  start       start the grpc proxy\n" in capsys.readouterr().out


def test_help_of_start_names_all_flags(capsys):
    assert run(["grpc-proxy", "start", "--help"]) == 0
    printed = capsys.readouterr().out
    for flag in etcd_grpc_proxy.FLAGS:
        assert f"--{flag.name} " in printed


@pytest.mark.parametrize(
    ("words", "complaint"),
    [
        (
            ["--metrics-addr", "a"],
            "--metrics-addr must be a URL such as http://127.0.0.1:2381, not 'a'",
        ),
        (
            ["--metrics-addr", "https://127.0.0.1:1"],
            "--metrics-addr with https:// needs --cert-file and --key-file",
        ),
        (
            ["--auto-tls", "--self-signed-cert-validity", "0"],
            "--self-signed-cert-validity must be from 1 to 1000 years",
        ),
        (["--resolver-ttl", "5"], 'invalid resolver-prefix ""'),
        (["--resolver-prefix", "a"], "invalid resolver-ttl 0"),
        (
            ["--resolver-prefix", "a", "--resolver-ttl", "5", "--advertise-client-url", ""],
            'invalid advertise-client-url ""',
        ),
        (
            ["--tls-min-version", "TLS1"],
            'tls-min-version is invalid: unexpected TLS version "TLS1" (TLS1.2, TLS1.3)',
        ),
        (
            ["--tls-min-version", "TLS1.3", "--tls-max-version", "TLS1.2"],
            "min version (TLS1.3) is greater than max version (TLS1.2)",
        ),
        (
            ["--tls-min-version", "TLS1.3", "--listen-cipher-suites", "a"],
            "cipher suites cannot be configured when only TLS1.3 is enabled",
        ),
        (["--cert-file", "a"], "TLS for clients requires both --cert-file and --key-file"),
        (["--cacert", "/none"], "cannot read /none: no such file or directory"),
        (["--cert", "a"], "KeyFile and CertFile must both be present[key: , cert: a]"),
        (["--endpoints", "nonsense"], 'error parsing endpoint "nonsense"'),
        (["--listen-addr", "nonsense"], "failed to validate listen address: nonsense"),
        (
            ["--endpoints", "127.0.0.1:23790"],
            "SRV or endpoint (127.0.0.1:23790->127.0.0.1:23790) should not resolve to the gateway "
            "listen addr (127.0.0.1:23790)",
        ),
    ],
)
def test_invalid_settings_are_rejected(words, complaint, capsys):
    assert run(["grpc-proxy", "start", *words]) == 1
    assert capsys.readouterr().err == complaint + "\n"


@pytest.mark.parametrize(
    ("words", "urls"),
    [
        (["--endpoints", "a:1,https://a:2"], ["http://a:1", "https://a:2"]),
        (
            ["--endpoints", "https://a:1,a:2,http://a:3"],
            ["https://a:1", "https://a:2", "http://a:3"],
        ),
        (["--endpoints", "a:1,http://a:2", "--cacert", "x"], ["https://a:1", "http://a:2"]),
    ],
)
def test_members_are_reached_with_tls_where_endpoints_or_flags_say_so(words, urls):
    flags = FlagSet(etcd_grpc_proxy.FLAGS)
    flags.parse(words)
    remotes = [remote_of(text) for text in flags.strings("endpoints")]
    assert etcd_grpc_proxy.urls_of(flags, remotes) == urls


def test_a_proxy_makes_its_own_certificate_when_asked_to(tmp_path):
    log = Logger(level="info", style="json", outputs=("stderr",))
    flags = FlagSet(etcd_grpc_proxy.FLAGS)
    flags.parse(["--auto-tls", "--data-dir", str(tmp_path), "--listen-addr", "127.0.0.1:1"])
    tls = etcd_grpc_proxy.tls_of(flags, ["http://127.0.0.1:2"], log)
    assert tls.clients is not None and tls.calls is None
    assert tls.clients.settings.cert_file == str(tmp_path / "fixtures" / "proxy" / "cert.pem")


def test_an_unsupported_cipher_suite_is_ignored_with_a_warning(tmp_path):
    class Log(Logger):
        def _write(self, level, message, fields):
            messages.append(message)

    messages = []
    suites = "TLS_RSA_WITH_RC4_128_SHA,TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256"
    flags = FlagSet(etcd_grpc_proxy.FLAGS)
    flags.parse(["--auto-tls", "--data-dir", str(tmp_path), "--listen-cipher-suites", suites])
    etcd_grpc_proxy.tls_of(flags, [], Log(level="info", style="json", outputs=()))
    assert ["TLS_RSA_WITH_RC4_128_SHA is ignored" in each for each in messages] == [True]


def test_a_common_name_that_etcd_members_would_authenticate_causes_a_warning(tmp_path):
    class Log(Logger):
        def _write(self, level, message, fields):
            names.append(fields["common_name"])

    names = []
    pair = Authority(tmp_path).sign("root")
    flags = FlagSet(etcd_grpc_proxy.FLAGS)
    flags.parse(["--cert", pair.cert, "--key", pair.key, "--cacert", str(tmp_path / "ca.pem")])
    log = Log(level="info", style="json", outputs=())
    etcd_grpc_proxy.tls_of(flags, ["https://127.0.0.1:2"], log)
    assert names == ["root"]


@pytest.mark.filterwarnings("error")
def test_a_country_name_that_only_go_accepts_causes_no_python_warning(tmp_path):
    path = Path(Authority(tmp_path).sign("USA").cert)
    common_name, country = b"\6\3\x55\4\3", b"\6\3\x55\4\6"
    der = ssl.PEM_cert_to_DER_cert(path.read_text()).replace(common_name, country)
    path.write_text(ssl.DER_cert_to_PEM_cert(der))
    etcd_grpc_proxy._warn_of_name(str(path), Logger(level="info", style="json", outputs=()))


def test_a_wildcard_is_no_address_to_register():
    def settings(*words):
        flags = FlagSet(etcd_grpc_proxy.FLAGS)
        flags.parse(["--listen-addr", "0.0.0.0:7", *words])
        return etcd_grpc_proxy.settings_of(flags, "0.0.0.0", 7, ["http://127.0.0.1:2"], log)

    class Log(Logger):
        def _write(self, level, message, fields):
            advice.append(fields["advice"])

    advice = []
    log = Log(level="info", style="json", outputs=())
    settings()
    assert advice == ["set --advertise-client-url HOST:PORT"]
    register = ("--resolver-prefix", "a", "--resolver-ttl", "5")
    with pytest.raises(StartupError, match="needs --advertise-client-url"):
        settings(*register)
    assert settings(*register, "--advertise-client-url", "a:7").advertise_client_url == "a:7"
    assert len(advice) == 1


def test_flags_become_settings():
    log = Logger(level="info", style="json", outputs=("stderr",))
    flags = FlagSet(etcd_grpc_proxy.FLAGS)
    flags.parse(
        [
            *("--listen-addr", "127.0.0.1:7", "--namespace", "ns", "--max-recv-bytes", "9"),
            *("--dial-keepalive-time", "1m", "--endpoints-auto-sync-interval", "90s"),
            *("--max-concurrent-streams", "5", "--metrics-addr", "http://127.0.0.1:8"),
        ]
    )
    settings = etcd_grpc_proxy.settings_of(flags, "127.0.0.1", 7, ["http://127.0.0.1:2"], log)
    assert (settings.namespace, settings.advertise_client_url) == (b"ns", "127.0.0.1:7")
    assert (settings.dialing.keepalive_s, settings.dialing.response_bytes_max) == (60.0, 9)
    assert (settings.auto_sync_interval_s, settings.limits.max_concurrent_streams) == (90.0, 5)
    assert settings.metrics_url == "http://127.0.0.1:8"
