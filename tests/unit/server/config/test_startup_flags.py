"""--bootstrap-expect, and the flags that apply in addition to a configuration file."""

import pytest

from petcd.server.config.flag_texts import ConfigError
from petcd.server.config.settings import load_config

JOIN = "--join=http://a:1,http://b:1"
OWN = {
    "join": "http://a:1",
    "bootstrap-expect": "1",
    "bootstrap-only": "true",
    "backup-dir": "/backups",
    "audit-log": "/audit",
    "scrub-interval": "1h",
}


@pytest.mark.parametrize("values", [OWN, {"initial-cluster-state": "existing"}])
def test_a_configuration_file_does_not_drop_flags_that_protect_data(tmp_path, values):
    (tmp_path / "etcd.yaml").write_text("name: m1\n")
    file = f"--config-file={tmp_path}/etcd.yaml"
    flags = [f"--{name}={text}" for name, text in values.items()]
    variables = {f"ETCD_{name.upper().replace('-', '_')}": text for name, text in values.items()}
    expected = load_config(["--name=m1", *flags], {})
    for config in (load_config([file, *flags], {}), load_config([file], variables)):
        assert (config, config.notes) == (expected, expected.notes)


@pytest.mark.parametrize(
    "flags",
    [
        [],
        ["--join=http://a:1,http://a:1"],
        [JOIN, "--initial-cluster-state=existing"],
        [JOIN, "--name=a=b"],
    ],
)
def test_a_bootstrap_that_could_never_finish_is_rejected(flags):
    with pytest.raises(ConfigError, match="--bootstrap-expect"):
        load_config(["--bootstrap-expect=2", *flags], {})


def test_a_password_is_never_sent_to_an_unverified_server():
    flags = [JOIN, "--auto-tls", "--peer-auto-tls", "--listen-peer-urls=https://127.0.0.1:2"]
    flags += [f"--{way}-client-urls=https://127.0.0.1:1" for way in ("listen", "advertise")]
    assert not load_config(flags, {}).join.verify
    assert load_config([*flags, "--join-user=root", "--join-password=p"], {}).join.verify
