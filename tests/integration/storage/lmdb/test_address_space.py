"""Operations that map several databases, in a process under `ulimit -v`."""

import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="only Linux enforces RLIMIT_AS")

SCRIPT = """
import resource
resource.setrlimit(resource.RLIMIT_AS, ({limit_gib} << 30, {limit_gib} << 30))
from petcd.storage.errors import CopyFailed
from petcd.storage.lmdb.backend import LmdbBackend
from petcd.storage.snapshots.store import SnapshotFiles
backend = LmdbBackend("./db")
backend.put(b"meta", b"a", b"1")
backend.commit()
{operation}
backend.put(b"meta", b"b", b"2")
backend.commit()
assert backend.get(b"meta", b"a") == b"1"
"""
DEFRAGMENT = "for _ in range(5): backend.defragment()"
INSTALL_SNAPSHOT = """
files = SnapshotFiles(".", backend)
saved = files.save(backend.snapshot_view())
staged = files.stage(saved.body, lambda staged: None)
files.move_in(staged)
files.install(staged)()
"""
# Replaying a backup has three databases open.
OPEN_THREE = "others = [LmdbBackend('./second'), LmdbBackend('./third')]"
EXHAUST = """
views = []
try:
    for _ in range(20):
        views.append(backend.snapshot_view())  # A view keeps the replaced file mapped.
        backend.defragment()
    raise SystemExit("the address space was never exhausted")
except CopyFailed as error:
    assert "ulimit -v" in str(error)
for view in views:
    view.close()
backend.defragment()
"""


@pytest.mark.parametrize("limit_gib", [9, 16, 70])
@pytest.mark.parametrize(
    "operation",
    [DEFRAGMENT, INSTALL_SNAPSHOT, OPEN_THREE, EXHAUST],
    ids=["defragment", "install_snapshot", "open_three", "exhaust"],
)
def test_the_database_stays_usable(tmp_path: Path, limit_gib: int, operation: str) -> None:
    script = SCRIPT.format(limit_gib=limit_gib, operation=operation)
    subprocess.run([sys.executable, "-c", script], cwd=tmp_path, check=True)
