"""A running member does not log a secret that is misplaced in its edited configuration file."""

import pytest

from petcd.server.config.settings import load_config
from petcd.server.process.needed_files import UNUSABLE, NeededFiles
from tests.support.raft.peer_endpoints import Lines


@pytest.mark.parametrize(
    "line",
    ["auth-token: jwt,sign-method=HS256,priv-key=s3cret", "backup-dir: b\nbackup-key-file: s3cret"],
)
def test_a_secret_in_place_of_its_path_is_masked(tmp_path, monkeypatch, line):
    monkeypatch.chdir(tmp_path)
    file, log = tmp_path / "etcd.yaml", Lines()
    file.write_text("name: a\n")
    files = NeededFiles(load_config([f"--config-file={file}"], {}), log)
    file.write_text(f"name: a\n{line}\n")
    files.check()
    assert log.has(UNUSABLE) and "No such file" in str(log.lines)
    assert "s3cret" not in str(log.lines)
