"""A single member with an aged store, whose revision has also passed the limit of 32 bits."""

import asyncio
import subprocess
import sys

from petcd.core.mvcc.revision import KEY_BUCKET, META_BUCKET
from petcd.server.offline.revision_bump import bump_revision
from petcd.storage.snapshots.file import save_buckets
from testkit.aged_store import age
from testkit.servers import Server, binaries_of

HIGH_REVISION = (1 << 32) - 100


async def start_aged(server: Server) -> int:
    """Start a new single member at `HIGH_REVISION`, age it, and return its revision."""
    snapshot = server.folder / "high-revision.db"
    empty = iter([(KEY_BUCKET, iter(())), (META_BUCKET, iter(()))])
    save_buckets(bump_revision(empty, HIGH_REVISION - 1), str(snapshot))
    tool = [sys.executable, "-m", "petcd.cli.etcdutl"]
    command = [
        *(tool if server.kind == "petcd" else [str(binaries_of(server.kind) / "etcdutl")]),
        *("snapshot", "restore", str(snapshot), "--data-dir", str(server.folder / "data")),
        *("--name", server.name, "--initial-cluster", server.initial_cluster),
        *("--initial-advertise-peer-urls", server.peer_url),
    ]
    await asyncio.to_thread(subprocess.run, command, check=True, capture_output=True)
    await server.start()
    return await age(server)
