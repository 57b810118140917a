"""`import --data-dir`: writes the v2 keys from an etcd member's data directory to a cluster.

etcd stores v2 keys separately from v3 keys, so converting an etcd data directory (`etcdutl
take-over`) does not convert the v2 keys. This command sends them as ordinary writes through Raft.
It never overwrites an existing key, so it is safe to repeat, and it lists the existing keys whose
values differ.
"""

import threading
import time
from collections.abc import Iterable, Iterator

from petcd.base.go_text.json_strings import replace_surrogates
from petcd.cli.ctl2.exits import ERROR, CommandFailed
from petcd.cli.ctl2.session import Session, plain_errors
from petcd.client.v2.errors import KeysError, V2Failure
from petcd.client.v2.keys import Keys
from petcd.server.offline.etcd_v2_keys import read_v2_keys
from petcd.server.offline.etcd_v2_tree import Key
from petcd.server.start.opening import DataUnusable
from petcd.storage.errors import StorageError

_NOT_A_FILE, _NOT_A_DIRECTORY, _EXISTS = 102, 104, 105
_UNPROTECTED = (
    "the source had v2 authentication, but this cluster has none, so every client could read the "
    "keys; recreate the users and roles and run `etcdctl auth enable`, or pass --require-auth=false"
)
_CONFLICT_CODES = (_NOT_A_FILE, _NOT_A_DIRECTORY, _EXISTS)


class Import:
    """Writes keys with concurrent clients.

    `written` counts new keys, `alike` counts keys that already had the same value, and `differing`
    lists the paths of keys that exist with a different value.
    """

    def __init__(self, keys: Iterable[Key]) -> None:
        self._left = iter(keys)
        self._lock = threading.Lock()
        self.written = self.alike = 0
        self.differing: list[str] = []
        self.failures: list[V2Failure] = []

    def run(self, clients: list[Keys]) -> None:
        """Write the keys with one thread per client, stopping at the first failure."""
        threads = [threading.Thread(target=self._work, args=(client,)) for client in clients]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()

    def _work(self, client: Keys) -> None:
        while not self.failures:
            with self._lock:
                key = next(self._left, None)
            if key is None:
                return
            try:
                is_there, is_alike = _write(client, key)
            except V2Failure as error:
                self.failures.append(error)
                return
            with self._lock:
                self.written += not is_there
                self.alike += is_there and is_alike
                if not is_alike:
                    self.differing.append(key.path)


def import_member(session: Session, data_dir: str, clients: int) -> None:
    """Import the v2 keys in `data_dir` and print a summary. Raises CommandFailed."""
    try:
        found = read_v2_keys(data_dir, session.flags.string("wal-dir"))
    except (DataUnusable, StorageError) as error:
        raise CommandFailed(str(error), ERROR) from None
    except OSError as error:
        raise CommandFailed(f"{error.filename}: {error.strerror}", ERROR) from None
    if found.is_protected and session.flags.boolean("require-auth"):
        with plain_errors():
            if not session.auth().is_enabled():
                raise CommandFailed(_UNPROTECTED, ERROR)
    console = session.console
    console.line(f"starting to import the v2 keys of {data_dir} with {clients} clients")
    keys = list(_unexpired(found.keys, time.time_ns()))
    directories = Import(key for key in keys if key.value is None)
    files = Import(key for key in keys if key.value is not None)
    connected = [session.keys() for _ in range(clients)]
    directories.run(connected[:1])  # one client, so that parents are created before children
    if not directories.failures:
        files.run(connected)
    for path in sorted((*directories.differing, *files.differing)):
        console.line(f"{path} already exists with different content and was not overwritten")
    for failure in (*directories.failures, *files.failures):
        raise CommandFailed(f"failed to copy key: {failure}", ERROR)
    console.line(
        f"finished importing {files.written} keys; {files.alike} already existed with "
        f"the same value, {len(files.differing)} with a different value"
    )


def _unexpired(keys: Iterable[Key], now_ns: int) -> Iterator[Key]:
    """Yield the keys that have not expired and are not inside an expired directory."""
    ended = "/"
    for key in keys:
        if key.path.startswith(ended) and ended != "/":
            continue
        if key.expires_ns and key.expires_ns <= now_ns:
            ended = key.path + "/"
            continue
        yield key


def _write(client: Keys, key: Key) -> tuple[bool, bool]:
    """Create `key` unless it exists. Raises V2Failure.

    Return whether the key already existed, and whether the cluster now has the imported value.
    """
    ttl_s = max(-(-(key.expires_ns - time.time_ns()) // 10**9), 1) if key.expires_ns else 0
    try:
        client.set(key.path, key.value, None, ttl_s, prev_exist=False)
        return False, True
    except KeysError as error:
        if error.code not in _CONFLICT_CODES:
            raise
    try:
        node = client.get(key.path, None).node
    # The write failed because one of the key's parent paths exists as a key, not a directory.
    except KeysError:
        return True, False
    if key.value is None or node.is_dir:
        return True, key.value is None and node.is_dir
    # The v2 API replaces invalid UTF-8 in the values that it returns. Apply the same replacement to
    # the imported value before comparing.
    return True, node.value == replace_surrogates(key.value)
