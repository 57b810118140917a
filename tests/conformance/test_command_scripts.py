"""petcd's commands against an etcd server, with the scripts of the smoke tests."""

from pathlib import Path

import pytest

from tests.support.comparison.etcdctl_runs import StartServer
from tests.support.tools.command_scripts import check_script

pytestmark = pytest.mark.real_etcd


@pytest.mark.parametrize("script", ["keys", "dumps", "messages"])
def test_commands_work_with_etcd(script: str, start_server: StartServer, tmp_path: Path) -> None:
    check_script(script, f"127.0.0.1:{start_server('etcd').port}", tmp_path)
