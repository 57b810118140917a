"""`etcdutl snapshot status` starts without the server's modules."""

import subprocess
import sys

from petcd.storage.snapshots.file import save_buckets


def test_the_status_of_a_snapshot_does_not_import_the_server(tmp_path) -> None:
    path = str(tmp_path / "snapshot")
    save_buckets(iter([(b"key", iter([[(bytes(7) + b"\7_" + bytes(8), b"")]]))]), path)
    command = [sys.executable, "-v", "-m", "petcd.cli.etcdutl", "snapshot", "status", path]
    done = subprocess.run(command, capture_output=True, text=True, check=True)
    assert done.stdout.split(", ")[1:3] == ["7", "1"]
    assert "import 'petcd.storage" in done.stderr and "import 'petcd.server" not in done.stderr
