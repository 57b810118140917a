"""Warnings of the `etcd` command that need no running member."""

from unittest.mock import Mock

import google_crc32c
import pytest

from petcd.cli import etcd
from petcd.server.config.settings import default_config


@pytest.mark.parametrize(("implementation", "warnings"), [("c", 0), ("python", 1)])
def test_a_member_warns_of_pure_python_checksums(monkeypatch, tmp_path, implementation, warnings):
    monkeypatch.setattr(google_crc32c, "implementation", implementation)
    monkeypatch.setattr(etcd, "serve", Mock())
    log = Mock()
    etcd.serve_member_or_proxy(default_config(str(tmp_path)), log)
    assert ["google-crc32c" in call.args[0] for call in log.warn.mock_calls] == [True] * warnings
