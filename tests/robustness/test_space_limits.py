"""The quota and other limits end in a NOSPACE alarm that can be cured.

`test_disk_shortages.py` generates full disks under puts. The full disks here add leases, v2 keys
and the commands of `petcd doctor`. A small disk and a btrfs quota group need root.
"""

import asyncio
import base64
import io
import json
import os
import resource
import shutil
import ssl
import subprocess
import sys
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from pathlib import Path

import pytest

import petcd
from petcd.cli import etcdctl, petcd_runner
from petcd.cli.ctl.console import Console
from petcd.errors import ResourceExhausted
from petcd.wire.maintenance import StatusResponse
from testkit.clusters import Cluster
from testkit.polling import wait_until
from testkit.servers import Server
from testkit.small_disks import CannotMount, fill, small_disk
from tests.support.tls.certificates import Authority, trusting
from tests.support.tls.secure_members import SecureMember

pytestmark = pytest.mark.timeout(300)

QUOTA_BYTES, UNREACHED_QUOTA_BYTES = 1_500_000, 40_000_000


class Site:
    """The clients of a running cluster, which all use its first member."""

    def __init__(self, member: Server, stack: ExitStack) -> None:
        self.flags, self.context, tls = [f"--endpoints=127.0.0.1:{member.port}"], None, None
        self.url = f"http://127.0.0.1:{member.port}"
        if isinstance(member, SecureMember):
            self.flags, self.url = member.etcdctl_flags(), self.url.replace("http", "https")
            for line in ("user add root:secret", "user grant-role root root", "auth enable"):
                self.run(etcdctl, *line.split())
            root = member.root
            tls = petcd.Tls(ca=member.ca, cert=root.cert, key=root.key)
            self.context = trusting(member.ca)
            self.context.verify_flags &= ~ssl.VERIFY_X509_STRICT
            self.context.load_cert_chain(root.cert, root.key)
        self.client = stack.enter_context(petcd.Client(self.url, tls=tls, timeout=60))
        self.leases: list[petcd.Lease] = []

    def run(self, program, *words: str) -> str:
        out = io.BytesIO()
        console = Console(io.BytesIO(), out, out)
        program.run([*words, *self.flags], {}, console)
        console.flush()
        return out.getvalue().decode()

    def v2(self, method: str, path: str, body: bytes | None = None) -> None:
        login = {"Authorization": "Basic " + base64.b64encode(b"root:secret").decode()}
        url, headers = f"{self.url}/v2/keys{path}", login if self.context else {}
        request = urllib.request.Request(url, body, headers, method=method)
        try:
            urllib.request.urlopen(request, timeout=60, context=self.context).close()
        except urllib.error.HTTPError as error:
            with error:
                text = error.read().decode()
            assert "database space exceeded" in text, text
            raise ResourceExhausted(text) from None

    def alarm_commands(self) -> list[str]:
        report = json.loads(self.run(petcd_runner, "doctor", "-wjson", "--skip=hashes"))
        alarm = next(each for each in report["findings"] if each["code"] == "alarm_nospace")
        return [step["command"] for step in alarm["commands"] + alarm["fallback"]]


def _name(n: int) -> str:
    """Every fourth write is kept, so the deleted rows are spread over all pages."""
    return f"/{'junk' if n % 4 else 'kept'}/{n:06}"


def _large_values(site: Site, n: int) -> None:
    site.client.put(_name(n), "x" * 4100)


def _history(site: Site, n: int) -> None:
    site.client.put("/junk/state", "x" * 8200)


def _long_keys(site: Site, n: int) -> None:
    """A tombstone is as large as the row that it follows."""
    site.client.put(_name(n) + "k" * 4100, "")


def _tiny_rows(site: Site, n: int) -> None:
    site.client.transaction(then=[petcd.Put(_name(120 * n + m), "") for m in range(120)])


def _transactions(site: Site, n: int) -> None:
    site.client.transaction(then=[petcd.Put(_name(4 * n + m), "x" * 2050) for m in range(4)])


def _leased_keys(site: Site, n: int) -> None:
    lease = site.client.lease(3600)
    site.leases += [lease] if n % 4 else []
    puts = [petcd.Put(f"/leased/{n}/{m}", "x" * 4100, lease=lease) for m in range(10)]
    site.client.transaction(then=puts)


def _v2_keys(site: Site, n: int) -> None:
    site.v2("PUT", _name(n), b"ttl=3600&value=" + b"x" * 8200)


WORKLOADS = (
    *(_large_values, _long_keys, _v2_keys, _tiny_rows, _transactions, _leased_keys, _history),
)


def _delete(site: Site, workload: Callable[[Site, int], None]) -> None:
    for lease in site.leases:
        lease.revoke()
    if workload is _v2_keys:
        site.v2("DELETE", "/junk?recursive=true")
    elif workload is not _history:
        site.client.delete(prefix="/junk/")
    if workload is _long_keys:  # A compaction keeps the tombstones of its own revision.
        site.client.delete(prefix=_name(0))


def _fill(site: Site, workload: Callable[[Site, int], None], first: int = 0, most: int = 9000):
    """Return the number of writes that succeed."""
    for n in range(most):
        try:
            workload(site, first + n)
        except ResourceExhausted:
            return n
    return most


def _limit_file_size(member: Server, size_bytes: int) -> None:
    limits = (size_bytes, resource.RLIM_INFINITY)
    resource.prlimit(member.process.pid, resource.RLIMIT_FSIZE, limits)


@contextmanager
def _disk_with_quota(directory: Path) -> Iterator[Callable[[int], None]]:
    """Mount a large disk, and yield a function that sets its quota."""
    if os.geteuid() != 0 or not shutil.which("mkfs.btrfs"):
        pytest.skip("a disk quota needs root and mkfs.btrfs")
    image, run = directory.with_name("image"), partial(subprocess.run, capture_output=True)
    directory.mkdir()
    run(["truncate", "-s", "8G", image], check=True)
    run(["mkfs.btrfs", image], check=True)
    if (mount := run(["mount", "-o", "loop", image, directory], text=True)).returncode:
        is_unknown = "unknown filesystem type" in mount.stderr
        pytest.skip("the kernel lacks btrfs" if is_unknown else mount.stderr)
    try:
        run(["btrfs", "quota", "enable", directory], check=True)
        yield lambda size: run(["btrfs", "qgroup", "limit", str(size), directory], check=True)
    finally:
        run(["umount", "-l", directory], check=True)


def _start(stack: ExitStack, tmp_path: Path, count: int, is_secure: bool, is_disk: bool) -> Cluster:
    """With `is_disk`, other files nearly fill the data disks of the last two members."""
    quota_bytes = UNREACHED_QUOTA_BYTES if is_disk else QUOTA_BYTES
    flags = (f"--quota-backend-bytes={quota_bytes}", "--auto-compaction-retention=0")
    flags += ("--heartbeat-interval=100", "--election-timeout=3000")
    authority, names = Authority(tmp_path), [f"m{n}" for n in range(count)]
    cluster = Cluster(
        [
            SecureMember("petcd", authority, name, *flags)
            if is_secure
            else Server("petcd", *flags, name=name)
            for name in names
        ]
    )
    stack.callback(cluster.close)
    small = cluster.members[-2:] if is_disk else []
    for member in small:
        try:
            stack.enter_context(small_disk(member.folder / "data", 100 << 20))
        except CannotMount as error:
            pytest.skip(str(error))
        member.flags += (f"--wal-dir={member.folder / 'wal'}",)
    for member in cluster.members:
        member.spawn()
    asyncio.run(cluster.wait_healthy(120))
    for member in small:
        fill(member.folder / "data", 8 << 20)  # The member stops 5 MiB before the end.
    return cluster


def _run_commands(commands: list[str]) -> str:
    path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    variables = {**os.environ, "PATH": path, "ETCD_DATA_DIR": "."}
    script = "set -x\n" + "\n".join(commands)
    ended = subprocess.run(
        ["timeout", "100", "bash", "-c", script],
        env=variables,
        input="",
        capture_output=True,
        text=True,
        check=False,
    )
    return ended.stdout + ended.stderr


@pytest.mark.parametrize(
    ("workload", "is_disk"),
    [
        *((each, False) for each in WORKLOADS),
        (_long_keys, True),
        (_v2_keys, True),
        (_leased_keys, True),
    ],
)
def test_deleting_keys_and_following_doctor_restores_writes(
    tmp_path: Path, workload, is_disk: bool
) -> None:
    number = WORKLOADS.index(workload)
    count = 3 if number % 3 == 1 else 1
    with ExitStack() as stack:
        cluster = _start(stack, tmp_path, count, is_secure=number % 2 == 0, is_disk=is_disk)
        site = Site(cluster.members[0], stack)

        def statuses() -> list[StatusResponse]:
            found = asyncio.run(cluster.statuses())
            return list(found.values()) if len(found) == count else []

        written = _fill(site, workload)
        wait_until(lambda: "NOSPACE" in site.run(etcdctl, "alarm", "list"))
        in_use_bytes = max(each.dbSizeInUse for each in wait_until(statuses))
        assert written >= 5 and in_use_bytes < UNREACHED_QUOTA_BYTES / 2
        if number < len(WORKLOADS) // 2:
            commands = site.alarm_commands()
            _delete(site, workload)
        else:
            _delete(site, workload)
            commands = site.alarm_commands()
        output = _run_commands(commands)
        exited = [each.log() for each in cluster.members if each.process.poll() is not None]
        assert not exited, output
        assert _fill(site, workload, written + 1, written // 5) == written // 5, output
        assert all(member.process.poll() is None for member in cluster.members), output
        wait_until(lambda: len({each.dbSizeInUse for each in statuses()}) == 1, statuses)


def test_writes_right_after_a_compaction_reuse_its_pages_on_a_full_disk(tmp_path: Path) -> None:
    with ExitStack() as stack:
        try:
            disk = stack.enter_context(small_disk(tmp_path / "data", 100 << 20))
        except CannotMount as error:
            pytest.skip(str(error))
        flags = (f"--wal-dir={tmp_path}/wal", "--auto-compaction-retention=0")
        member = stack.enter_context(closing(Server("petcd", *flags, folder=tmp_path)))
        asyncio.run(member.start())
        site = Site(member, stack)
        for _ in range(20):
            site.client.put("/junk/state", "x" * 100_000)
        revision = site.client.put("/junk/state", "").revision
        site.client.compact(1, physical=True)  # commits the writes
        fill(disk, 400_000)
        site.client.compact(revision, physical=True)
        puts = [petcd.Put(_name(n), "x" * 4100) for n in range(80)]
        site.client.compact(site.client.transaction(then=puts).revision, physical=True)
        assert member.process.poll() is None, member.log()


def _fifty_values(site: Site, n: int) -> None:
    site.client.transaction(then=[petcd.Put(_name(50 * n + m), "x" * 4100) for m in range(50)])


def test_a_file_size_limit_raises_the_alarm_until_it_is_raised() -> None:
    """The limit holds the quota in pages, but not the pages of a full quota of data."""
    quota_bytes = 16_000_000
    flags = (f"--quota-backend-bytes={quota_bytes}", "--auto-compaction-retention=0")
    flags += ("--backend-batch-limit=50",)  # The member learns of new pages only at a commit.
    with ExitStack() as stack:
        member = stack.enter_context(closing(Server("petcd", *flags)))
        asyncio.run(member.start())
        _limit_file_size(member, int(1.6 * quota_bytes))
        site = Site(member, stack)
        written = _fill(site, _fifty_values)
        wait_until(lambda: "NOSPACE" in site.run(etcdctl, "alarm", "list"), member.log)
        status = site.client.maintenance.status()
        assert 0.4 * quota_bytes < status.database_bytes_in_use < 0.9 * quota_bytes
        assert status.quota_bytes == quota_bytes
        _limit_file_size(member, 20 * quota_bytes)
        site.client.maintenance.defragment()
        site.run(etcdctl, "alarm", "disarm")
        _fill(site, _fifty_values, written + 1)
        status = site.client.maintenance.status()
        assert status.database_bytes_in_use > 0.95 * status.quota_bytes == 0.95 * quota_bytes


def test_a_btrfs_quota_raises_the_alarm_until_it_is_raised(tmp_path: Path) -> None:
    """Without a free block, a write to LMDB's mapped lock file would kill the member.

    Small commits keep the pending writes within the margin that the member asks the disk for.
    """
    flags = ("--auto-compaction-retention=0", "--backend-batch-limit=50")
    with ExitStack() as stack:
        member = Server("petcd", *flags, folder=tmp_path)
        set_limit = stack.enter_context(_disk_with_quota(tmp_path / "data"))
        stack.callback(member.close)
        asyncio.run(member.start())
        set_limit(200 << 20)
        site = Site(member, stack)
        written = _fill(site, _fifty_values)
        wait_until(lambda: "NOSPACE" in site.run(etcdctl, "alarm", "list"), member.log)
        set_limit(2 << 30)
        assert len(site.client.range(prefix="/", keys_only=True)) >= 50 * written > 0
        wait_until(lambda: _fill(site, _fifty_values, written + 1, 1), member.log)


def test_a_mixed_cluster_has_no_alarm_while_the_etcd_member_has_room() -> None:
    """Values of this size take 1.35 times as many pages in LMDB as in etcd's file."""
    quota_bytes = 8_000_000
    flags = (f"--quota-backend-bytes={quota_bytes}", "--backend-batch-limit=1")  # current sizes
    theirs = Server("etcd", *flags, name="theirs")
    ours = Server("petcd", *flags, name="ours")
    with ExitStack() as stack:
        asyncio.run(stack.enter_context(closing(Cluster([ours, theirs]))).start())
        site, their_client = Site(ours, stack), Site(theirs, stack).client
        for n in range(0, 9000, 10):
            site.client.transaction(then=[petcd.Put(_name(n + m), "x" * 4100) for m in range(10)])
            their_client.get("/absent")  # waits until the member has applied the puts
            their_bytes = their_client.maintenance.status().database_bytes_in_use
            if their_bytes > 0.85 * quota_bytes:
                break
        status = site.client.maintenance.status()
        assert status.database_bytes_in_use < their_bytes < status.quota_bytes == quota_bytes
        assert site.run(etcdctl, "alarm", "list") == ""


def test_the_alert_rules_of_etcd_follow_the_data_and_not_the_pages() -> None:
    quota_bytes = 8_000_000
    flags = (f"--quota-backend-bytes={quota_bytes}", "--auto-compaction-retention=0")
    with ExitStack() as stack:
        member = stack.enter_context(closing(Server("petcd", *flags)))
        asyncio.run(member.start())
        client = Site(member, stack).client

        def shares() -> tuple[float, float]:
            """Return what the rules for the quota and for fragmentation compare."""
            client.compact(client.put("/last", "").revision, physical=True)
            status = client.maintenance.status()
            total_bytes = status.database_bytes
            return total_bytes / status.quota_bytes, status.database_bytes_in_use / total_bytes

        for first in range(0, 1500, 100):
            puts = [petcd.Put(_name(first + n), "x" * 4100) for n in range(100)]
            client.transaction(then=puts)
        assert shares() == pytest.approx((0.78, 1), abs=0.05)
        assert (member.folder / "data/member/snap/db").stat().st_size > 1.5 * quota_bytes
        client.delete(prefix="/junk/")
        assert shares() == pytest.approx((0.78, 0.25), abs=0.05)
        client.maintenance.defragment()
        assert shares() == pytest.approx((0.2, 1), abs=0.05)
