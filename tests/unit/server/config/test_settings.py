"""Flags, variables and the configuration file."""

import pytest

from petcd.cli.etcd_help import flag_help
from petcd.server.config.auth_token import JwtConfig
from petcd.server.config.flag_table import FLAGS
from petcd.server.config.flag_texts import ConfigError
from petcd.server.config.flag_values import read_urls
from petcd.server.config.settings import TracingConfig, load_config


def load(*arguments, **environment):
    return load_config(list(arguments), environment)


def refused(*arguments, **environment):
    with pytest.raises(ConfigError) as caught:
        load(*arguments, **environment)
    return str(caught.value)


def test_defaults_are_those_of_etcd():
    config = load()
    assert config.name == "default"
    assert config.data_dir == "default.etcd"
    assert config.listen_client_urls == ("http://localhost:2379",)
    assert config.listen_peer_urls == ("http://localhost:2380",)
    assert (config.heartbeat_ms, config.election_ms) == (100, 1000)
    assert config.snapshot_count == 10_000
    assert config.initial_cluster == "default=http://localhost:2380"
    assert config.max_request_bytes == 1_572_864
    assert config.request_timeout_s == 7.0


def test_flags_accept_one_or_two_dashes_and_an_equals_sign_or_a_space():
    config = load("-name", "a", "--data-dir=/d", "-snapshot-count=7", "--pre-vote=false")
    assert (config.name, config.data_dir, config.snapshot_count) == ("a", "/d", 7)
    assert config.pre_vote is False


def test_the_name_alone_changes_data_directory_and_initial_cluster():
    config = load("--name", "n1")
    assert config.data_dir == "n1.etcd"
    assert config.initial_cluster == "n1=http://localhost:2380"


def test_a_variable_sets_what_no_flag_sets():
    assert load(ETCD_NAME="env").name == "env"
    assert load("--data-dir", "d", ETCD_NAME="env").name == "env"


def test_a_flag_and_its_variable_together_are_rejected():
    text = refused("--name", "a", ETCD_NAME="b")
    assert text.startswith("conflicting environment variable is shadowed") and "ETCD_NAME" in text


def test_an_unknown_variable_is_only_noted():
    assert load(ETCD_NONSENSE="1").notes == ("unrecognized environment variable ETCD_NONSENSE",)


def test_experimental_names_still_work():
    config = load("--experimental-watch-progress-notify-interval", "2s")
    assert config.watch_progress_interval_s == 2.0
    config = load(ETCD_EXPERIMENTAL_WARNING_APPLY_DURATION="1s")
    assert config.warning_apply_s == 1.0


def test_flags_of_old_scripts_are_accepted_with_a_note():
    config = load("--snapshot", "--vv", "--name", "x")
    assert config.name == "x" and len(config.notes) == 2


@pytest.mark.parametrize(
    ("arguments", "text", "code"),
    [
        (["--nope"], "flag provided but not defined: -nope", 2),
        (["word"], "'word' is not a valid flag", 1),
        (["--name"], "flag needs an argument: -name", 2),
        (
            ["--snapshot-count=abc"],
            'invalid value "abc" for flag -snapshot-count: parse error',
            2,
        ),
        (
            ["--pre-vote=maybe"],
            'invalid boolean value "maybe" for -pre-vote: parse error',
            2,
        ),
        (["--leader-hold-down=-1s"], "--leader-hold-down must be at least 1s (set to -1s)", 1),
        (["--leader-priority=-1"], 'invalid value "-1" for flag -leader-priority: parse error', 2),
        (["--heartbeat-interval", "0"], "--heartbeat-interval must be >0 (set to 0ms)", 1),
        (
            ["--heartbeat-interval", "200", "--election-timeout", "500"],
            "--election-timeout[500ms] should be at least as 5 times as "
            "--heartbeat-interval[200ms]",
            1,
        ),
        (
            ["--election-timeout", "60000"],
            "--election-timeout[60000ms] is too long, and should be set less than 50000ms",
            1,
        ),
        (
            ["--listen-client-urls", "http://foo.bar:1"],
            "expected IP in URL for binding (http://foo.bar:1)",
            1,
        ),
        (
            ["--listen-client-urls", "http://127.0.0.1:1"],
            "--advertise-client-urls is required when --listen-client-urls is set explicitly",
            1,
        ),
        (["--auto-compaction-mode", "foo"], 'unknown auto-compaction-mode "foo"', 1),
        (
            ["--auto-compaction-retention", "soon"],
            '--auto-compaction-retention: time: invalid duration "soon"',
            1,
        ),
        (["--auto-compaction-retention", "-1"], '--auto-compaction-retention: "-1" is negative', 1),
        (
            ["--auto-compaction-retention", "-1h"],
            '--auto-compaction-retention: "-1h" is negative',
            1,
        ),
        (
            ["--auto-compaction-mode=revision", "--auto-compaction-retention=many"],
            '--auto-compaction-retention: "many" is not a number of revisions',
            1,
        ),
        (
            ["--initial-cluster-state", "old"],
            "invalid value \"old\" for flag -initial-cluster-state: must be 'new' or 'existing'",
            2,
        ),
        (
            ["--log-outputs", "default,stderr"],
            'multi logoutput for "default" is not supported yet',
            1,
        ),
    ],
)
def test_invalid_flags_give_the_errors_and_exit_codes_of_etcd(arguments, text, code):
    with pytest.raises(ConfigError) as caught:
        load(*arguments)
    assert str(caught.value) == text
    assert caught.value.exit_code == code


def test_a_setting_that_must_not_be_ignored_stops_the_start():
    assert "already stores v2 keys in the v3 store" in refused("--enable-v2v3=/v2")
    assert load("--auth-token", "simple").name == "default"


@pytest.mark.parametrize(
    ("flags", "text"),
    [
        (["--listen-client-http-urls=http://localhost:2379"], "cannot bind both"),
        (["--listen-client-http-urls=http://127.0.0.1:1", "--proxy=on"], "used with --proxy"),
    ],
)
def test_http_has_a_port_of_its_own_or_none(flags, text):
    assert text in refused(*flags)


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("listen-client-urls", "TLS key/cert (--cert-file, --key-file) must be provided"),
        ("listen-client-http-urls", "TLS key/cert (--cert-file, --key-file) must be provided"),
        ("listen-metrics-urls", "(--cert-file, --key-file) must be provided for metrics url"),
        ("listen-peer-urls", "TLS key/cert (--peer-cert-file, --peer-key-file) must be provided"),
    ],
)
@pytest.mark.parametrize("url", ["https://127.0.0.1:1", "unixs://localhost:1"])
def test_an_https_url_without_certificates_is_rejected(name, url, text):
    asked = (f"--{name}=http://127.0.0.1:2,{url}", "--advertise-client-urls=http://a:1")
    assert text in refused(*asked) and url in refused(*asked)


def test_each_role_has_its_own_certificates():
    config = load(
        *("--cert-file=c.pem", "--key-file=c.key", "--trusted-ca-file=clients.pem"),
        *("--peer-cert-file=p.pem", "--peer-key-file=p.key", "--peer-trusted-ca-file=peers.pem"),
        *("--peer-client-cert-auth", "--peer-cert-allowed-cn=a, b", "--peer-crl-file=gone.pem"),
    )
    assert config.client_tls.files() == ["c.pem", "c.key", "clients.pem"]
    assert config.peer_tls.files() == ["p.pem", "p.key", "peers.pem", "gone.pem"]
    assert config.peer_tls.client_cert_auth and config.peer_tls.allowed_cns == ("a", "b")
    assert config.peer_client_tls == config.peer_tls
    assert config.peer_tls.check_source and not config.client_tls.check_source
    for prefix in ("", "experimental-"):
        anywhere = load(f"--{prefix}peer-skip-client-san-verification")
        assert not anywhere.peer_tls.check_source and anywhere.notes == ()
    dials = load("--peer-cert-file=p.pem", "--peer-client-cert-file=d", "--peer-client-key-file=e")
    assert dials.peer_client_tls.files() == ["d", "e"]
    both = ("--peer-cert-allowed-cn=a", "--peer-cert-allowed-hostname=b")
    assert "mutually exclusive" in refused(*both)


def test_a_plaintext_url_with_certificates_causes_a_warning():
    urls = "--listen-client-urls=http://127.0.0.1:1,https://127.0.0.1:2"
    pair = ("--cert-file=c.pem", "--key-file=k.pem", "--advertise-client-urls=https://a:2")
    config = load(urls, *pair)
    assert config.client_tls.cert_file == "c.pem"
    assert [note for note in config.notes if "without TLS" in note] == [
        "http://127.0.0.1:1 is served without TLS, though --cert-file is given"
    ]


def test_an_address_given_twice_is_one_to_listen_on():
    twice = "http://127.0.0.1:1,http://127.0.0.1:1"
    config = load("--listen-client-urls", twice, "--advertise-client-urls", twice)
    assert config.listen_client_urls == ("http://127.0.0.1:1",)


def test_the_default_may_be_spelled_otherwise():
    assert load("--client-cert-auth=F", "--discovery-insecure-transport=1").notes == ()


def test_a_setting_without_effect_is_noted():
    assert "has no effect" in load("--memory-mlock").notes[0]


def test_a_configuration_file_overrides_flags_and_variables(tmp_path):
    path = tmp_path / "etcd.yml"
    path.write_text(
        "name: filed\n"
        "listen-client-urls: http://127.0.0.1:1,http://127.0.0.1:2\n"
        "advertise-client-urls: http://127.0.0.1:1\n"
        "backend-batch-interval: 20000000\n"
        "socket-options:\n  reuse-port: true\n"
        "log-outputs: [stdout]\n"
        "mystery: 1\n"
    )
    config = load("--config-file", str(path), "--name", "ignored", ETCD_DATA_DIR="ignored")
    assert config.name == "filed" and config.data_dir == "filed.etcd"
    assert config.listen_client_urls == ("http://127.0.0.1:1", "http://127.0.0.1:2")
    assert config.backend_batch_interval_s == pytest.approx(0.02)
    assert config.reuse_port and config.log_outputs == ("stdout",)
    assert config.notes == (
        f"unknown key in {path}: mystery",
        f"ignoring --name ETCD_DATA_DIR: the configuration is read only from {path}",
    )
    assert load(ETCD_CONFIG_FILE=str(path)).name == "filed"


def test_take_over_is_honored_together_with_a_configuration_file(tmp_path):
    path = tmp_path / "etcd.yml"
    path.write_text("name: filed\n")
    assert not load(f"--config-file={path}").take_over
    for config in (
        load(f"--config-file={path}", "--take-over"),
        load(ETCD_CONFIG_FILE=str(path), ETCD_TAKE_OVER="true"),
    ):
        assert (config.take_over, config.name, config.notes) == (True, "filed", ())


def test_a_configuration_file_may_use_the_experimental_names_of_3_5(tmp_path):
    path = tmp_path / "etcd.yml"
    path.write_text(
        "experimental-initial-corrupt-check: true\n"
        "experimental-watch-progress-notify-interval: 3000000000\n"
    )
    config = load("--config-file", str(path))
    assert config.initial_corrupt_check and config.watch_progress_interval_s == 3.0
    assert config.notes == ()
    path.write_text("experimental-watch-progress-notify-interval: often\n")
    assert "experimental-watch-progress-notify-interval" in refused("--config-file", str(path))


def test_hashes_of_compactions_are_compared_by_flag_old_flag_or_feature_gate():
    assert load().compact_hash_check_time_s == 0
    assert load("--experimental-compact-hash-check-enabled").compact_hash_check_time_s == 60
    config = load("--feature-gates=CompactHashCheck=true", "--compact-hash-check-time=5s")
    assert config.compact_hash_check_time_s == 5
    assert config.notes == () and config.features["CompactHashCheck", "ALPHA"]
    assert refused("--compact-hash-check-enabled", "--compact-hash-check-time=0s") == (
        "--compact-hash-check-time must be >0 (set to 0s)"
    )


def test_traces_are_off_by_default_and_have_a_rate_of_a_million():
    assert load().tracing is None
    config = load("--experimental-enable-distributed-tracing", "--name=m1")
    assert config.tracing == TracingConfig("localhost:4317", "etcd", "", 0)
    rate = "--distributed-tracing-sampling-rate"
    assert (
        refused("--enable-distributed-tracing", f"{rate}=-1")
        == "tracing sampling rate must be positive"
    )
    assert (
        refused("--enable-distributed-tracing", f"{rate}=1000001")
        == "tracing sampling rate must be less than 1000000"
    )


def test_a_configuration_file_need_not_say_what_to_advertise(tmp_path):
    path = tmp_path / "etcd.yml"
    path.write_text("listen-client-urls: http://127.0.0.1:1\n")
    config = load("--config-file", str(path))
    assert config.advertise_client_urls == ("http://localhost:2379",)
    assert "http://localhost:2379" in config.notes[0]


def test_a_variable_with_an_invalid_choice_is_rejected():
    assert refused(ETCD_PROXY="maybe") == (
        "invalid value \"maybe\" for ETCD_PROXY: must be 'off' or 'readonly' or 'on'"
    )


@pytest.mark.parametrize(
    "text", ["- a\n", "name: [1, {\n", "snapshot-count: lots\n", "name: {a: 1}\n"]
)
def test_a_bad_configuration_file_gives_one_line(tmp_path, text):
    path = tmp_path / "etcd.yml"
    path.write_text(text)
    assert str(path) in refused("--config-file", str(path)).splitlines()[0]
    assert len(refused("--config-file", str(path)).splitlines()) == 1


def test_a_missing_configuration_file_is_named():
    assert refused("--config-file", "/nonexistent") == (
        "open /nonexistent: no such file or directory"
    )


def test_urls_need_a_scheme_and_a_port_and_no_path():
    assert read_urls("http://a:1/,https://b:2,unix:///x") == (
        "http://a:1",
        "https://b:2",
        "unix:///x",
    )
    for bad in ("127.0.0.1:1", "http://a", "http://a:1/path", "ftp://a:1", "http://a:99999"):
        with pytest.raises(ValueError):
            read_urls(bad)


def test_help_shows_every_flag_with_its_default():
    text = flag_help()
    for flag in FLAGS.values():
        assert f"--{flag.name} '{flag.default}'" in text


def test_yaml_boolean_words_stay_strings_in_string_settings(tmp_path):
    path = tmp_path / "etcd.yml"
    path.write_text("name: no\nproxy: off\npre-vote: off\ninitial-cluster-token: 0123\n")
    config = load("--config-file", str(path))
    assert (config.name, config.proxy.mode, config.pre_vote) == ("no", "off", False)
    assert config.initial_cluster_token == "0123"


def test_an_unknown_key_within_a_section_is_noted(tmp_path):
    path = tmp_path / "etcd.yml"
    path.write_text("client-transport-security:\n  certfile: /a\n")
    config = load("--config-file", str(path))
    (note,) = config.notes
    assert note.startswith(f"unknown key in {path}: client-transport-security.certfile; use ")


def test_settings_that_only_tls_reads_do_not_stop_a_start_without_it(tmp_path):
    """etcd's own sample file has them."""
    path = tmp_path / "etcd.yml"
    path.write_text(
        "cipher-suites: [TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256]\ntls-min-version: TLS1.3"
    )
    assert load("--config-file", str(path)).notes == ()


@pytest.mark.parametrize(
    ("flag", "text", "way_out"),
    [
        ("quota-backend-bytes", "2G", "give the size in bytes: 2147483648"),
        ("max-request-bytes", "10 MiB", "give the size in bytes: 10485760"),
        ("heartbeat-interval", "100ms", "expected an integer without a unit"),
    ],
)
def test_a_number_with_a_unit_is_rejected_with_advice(flag, text, way_out):
    assert (
        refused(f"--{flag}", text)
        == f'invalid value "{text}" for flag -{flag}: parse error; {way_out}'
    )


@pytest.mark.parametrize(
    ("text", "complaint"),
    [
        ("simpel", "unknown token type 'simpel'"),
        ("jwt", "unknown sign-method ''; use one of RS256"),
        ("jwt,sign-method=none", "unknown sign-method 'none'"),
        ("jwt,sign-method=RS256,priv-key", "malformed or repeated option 'priv-key'"),
        ("jwt,ttl=1m,ttl=2m", "repeated option 'ttl'"),
        ("jwt,sign-method=RS256,ttl=5", "ttl: "),
        ("jwt,sign-method=RS256,ttl=-5s", "ttl must be greater than 0"),
    ],
)
def test_an_invalid_auth_token_setting_is_rejected(text, complaint):
    assert complaint in refused("--auth-token", text)


def test_a_kind_of_token_is_read():
    assert load().auth.jwt is None
    jwt = load("--auth-token", "jwt,pub-key=a,priv-key=b,sign-method=ES256,ttl=10m").auth.jwt
    assert jwt == JwtConfig("ES256", "b", "a", 600.0)


def test_feature_gates_set_what_were_flags():
    """kubeadm starts etcd with the first of these."""
    config = load("--feature-gates=InitialCorruptCheck=true")
    assert config.initial_corrupt_check and not config.lease_checkpoint and config.notes == ()
    assert load("--feature-gates=AllAlpha=true,InitialCorruptCheck=false").lease_checkpoint
    assert not load("--feature-gates=AllAlpha=true,LeaseCheckpoint=false").lease_checkpoint
    assert load(ETCD_FEATURE_GATES="LeaseCheckpoint=t").lease_checkpoint
    (note,) = load("--feature-gates", "PriorityRequest=true").notes
    assert "PriorityRequest has no effect" in note


@pytest.mark.parametrize(
    ("gates", "text"),
    [
        ("Unknown=true", "unrecognized feature gate: Unknown"),
        ("InitialCorruptCheck", "missing bool value for InitialCorruptCheck"),
        ("LeaseCheckpoint=maybe", "invalid value of LeaseCheckpoint=maybe, err: "),
    ],
)
def test_unknown_feature_gates_are_rejected(gates, text):
    assert f'invalid value "{gates}" for flag -feature-gates: {text}' in refused(
        "--feature-gates", gates
    )


def test_a_gate_and_its_flag_together_are_rejected():
    both = refused("--feature-gates=LeaseCheckpoint=true", "--enable-lease-checkpoint=false")
    assert "use only one of them" in both


def test_reported_feature_gates_reflect_the_actual_behavior():
    gates = "InitialCorruptCheck=true,StopGRPCServiceOnDefrag=true"
    features = load("--feature-gates", gates).features
    assert features["InitialCorruptCheck", "ALPHA"]
    assert not features["StopGRPCServiceOnDefrag", "ALPHA"]
