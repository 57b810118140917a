"""A member reads the configuration files that etcd reads, as deployment tools write them."""

from pathlib import Path

import pytest

from petcd.server.config.flag_texts import ConfigError
from petcd.server.config.settings import ServerConfig, load_config


def loaded(tmp_path: Path, text: str) -> ServerConfig:
    (tmp_path / "etcd.yml").write_text(text)
    return load_config(["--config-file", str(tmp_path / "etcd.yml")], {})


@pytest.mark.parametrize(
    "text",
    [
        '{\n\t"name":\t"a",\n\t"quota-backend-bytes": 8589934592\n}',
        "name:\ta\t# why\nquota-backend-bytes: 8589934592 \t\n",
        "---\nname: a\nquota-backend-bytes: 8589934592\n---\n",
        "name: a\nquota-backend-bytes: 8589934592\n...\n---\n# empty\n",
        "name: a\nquota-backend-bytes: 8.589934592e+09\n",
        "name: a\nquota-backend-bytes: 8589934592.0\n",
    ],
)
def test_each_spelling_gives_the_same_settings(tmp_path: Path, text: str) -> None:
    config = loaded(tmp_path, text)
    assert (config.name, config.quota_backend_bytes, config.notes) == ("a", 8 << 30, ())


def test_only_a_numeric_flag_is_read_as_a_number(tmp_path: Path) -> None:
    config = loaded(tmp_path, "name: 1.0\nwatch-progress-notify-interval: 5e+09\n")
    assert (config.name, config.watch_progress_interval_s) == ("1.0", 5)


def test_a_fraction_is_not_rounded(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match="heartbeat-interval"):
        loaded(tmp_path, "heartbeat-interval: 100.5\n")


def test_settings_in_a_second_document_are_reported(tmp_path: Path) -> None:
    config = loaded(tmp_path, "name: a\n---\nname: b\n")
    assert config.name == "a" and "has settings after `---`" in config.notes[0]


def test_deep_nesting_is_an_error_and_no_crash(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match="invalid YAML"):
        loaded(tmp_path, "name: " + "[" * 100_000)
