"""Log lines of the `etcd` command that need no running member."""

from unittest.mock import Mock

import google_crc32c
import pytest

from petcd.cli import etcd_member
from petcd.server.config.settings import default_config


@pytest.mark.parametrize(("implementation", "warnings"), [("c", 0), ("python", 1)])
def test_a_member_warns_of_pure_python_checksums(monkeypatch, tmp_path, implementation, warnings):
    monkeypatch.setattr(google_crc32c, "implementation", implementation)
    monkeypatch.setattr(etcd_member, "serve", Mock())
    log = Mock()
    etcd_member.serve_member_or_proxy(default_config(str(tmp_path)), log)
    assert ["google-crc32c" in call.args[0] for call in log.warn.mock_calls] == [True] * warnings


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
