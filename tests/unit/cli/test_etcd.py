"""Log lines and exit codes of the `etcd` command that need no running member."""

from contextlib import closing
from unittest.mock import Mock

import google_crc32c
import pytest

from petcd.cli import etcd_member
from petcd.core.cluster.startup import Action, Decision
from petcd.server.config.flag_texts import ConfigError
from petcd.server.config.settings import default_config
from petcd.server.start import bootstrap
from petcd.server.start.identity import exit_error
from petcd.storage.datadir import DataDir
from petcd.storage.errors import WalNotFound


@pytest.mark.parametrize(("implementation", "warnings"), [("c", 0), ("python", 1)])
def test_a_member_warns_of_pure_python_checksums(monkeypatch, tmp_path, implementation, warnings):
    monkeypatch.setattr(google_crc32c, "implementation", implementation)
    monkeypatch.setattr(etcd_member, "serve", Mock())
    log = Mock()
    etcd_member.serve_member_or_proxy(default_config(str(tmp_path)), log)
    assert ["google-crc32c" in call.args[0] for call in log.warn.mock_calls] == [True] * warnings
    assert all("upgrade" in call.kwargs["advice"] for call in log.warn.mock_calls)


def test_a_long_start_without_a_terminal_logs_its_progress(monkeypatch, capsys):
    clock, log = Mock(), Mock()
    monkeypatch.setattr(etcd_member, "time", clock)
    clock.monotonic.return_value = 0
    progress = etcd_member.loading_progress(False, log)
    for second in range(25):
        clock.monotonic.return_value = second
        progress(second * 300_000)
    assert [call.kwargs["revisions"] for call in log.info.mock_calls] == [3_000_000, 6_000_000]
    assert not capsys.readouterr().err


def test_a_start_is_retried_if_a_late_volume_can_explain_the_error(monkeypatch, tmp_path):
    config = default_config(str(tmp_path / "data"), wal_dir=str(tmp_path / "wal"))
    no_data = exit_error(Decision(Action.REJECT), Mock(), Mock(), None)
    assert isinstance(no_data, ConfigError)
    monkeypatch.setattr(bootstrap, "load_applied", lambda backend: (7, 1))
    with (
        closing(DataDir(path=config.data_dir, wal_dir=config.wal_dir)) as data,
        pytest.raises(bootstrap.DataUnusable, match="but no WAL") as no_wal,
    ):
        bootstrap._empty_backend(data)
    no_database = WalNotFound(config.wal_dir, "no segment contains index 0")
    for error in no_data, no_wal.value, no_database:
        assert not etcd_member.is_permanent(error, config), error
    assert etcd_member.is_permanent(no_database, default_config(config.data_dir))
