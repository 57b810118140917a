"""`petcd backup list`, `verify`, `restore` and `keygen`, on backups of a random history."""

import json
import os
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from petcd.cli import petcd_runner
from petcd.cli.backup.times import parse_time
from petcd.cli.framework.commands import UsageError
from petcd.core.mvcc.revision import row_key
from petcd.server.offline.checks import hash_file, verify
from petcd.storage.backup.encryption import load_keys
from petcd.storage.backup.names import WATCH_WRITER
from petcd.storage.backup.records import Change, Mark, Position
from petcd.storage.backup.replay import State
from petcd.storage.backup.writing import TimelineWriter
from petcd.storage.snapshots.file import check_digest
from petcd.storage.wal.log import Wal
from petcd.wire.fast.hot import encode_kv
from petcd.wire.internal import Metadata
from tests.support.tools.backup_histories import Backup, random_history
from tests.support.tools.commands import Ran, run

HISTORY = random_history(5, 60)
NOW_MS = 1_700_000_000_000  # 2023-11-14T22:13:20Z
THREE = "a=http://a:2380,b=http://b:2380,c=http://c:2380"


def backup(*words: object) -> Ran:
    return run(petcd_runner, "backup", *words)


@pytest.fixture
def files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> list[Path]:
    """Write a backup to `backups` in the working directory, and return its files."""
    monkeypatch.chdir(tmp_path)
    os.mkdir("backups")
    writer = Backup(Path("backups"), HISTORY)
    return [
        writer.snapshot(0),
        *writer.segments(0, 50),
        writer.segment(50, 60, 3, HISTORY[60].hash),
    ]


@pytest.fixture
def berlin(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    with monkeypatch.context() as patch:
        patch.setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3")
        time.tzset()
        yield
    time.tzset()


def test_list_shows_the_ranges_as_a_table_and_as_json(files: list[Path]) -> None:
    first, last = "2023-11-14T22:13:20.000Z", "2023-11-14T22:13:26.000Z"
    revision = HISTORY[60].mark.revision
    row = backup("list", "backups").out.splitlines()[3]
    assert row.replace("|", "").split() == ["t", "1", str(revision), first, last]
    (timeline,) = json.loads(backup("list", "backups", "-w", "json").out)["timelines"]
    assert timeline["ranges"] == [
        {"first": {"revision": 1, "time": first}, "last": {"revision": revision, "time": last}}
    ]
    assert timeline["bytes"] == sum(path.stat().st_size for path in files)
    files[2].unlink()
    assert "that are not restorable" in backup("list", "backups").err


def test_verify_fails_and_names_each_corrupt_or_missing_file(files: list[Path]) -> None:
    assert f"HashKV {HISTORY[60].hash.value} matches" in backup("verify", "backups").out
    files[2].write_bytes(files[2].read_bytes().replace(b"value", b"valve", 1))
    files[4].write_bytes(files[4].read_bytes()[:100])
    files[6].unlink()
    code, _, err = backup("verify", "backups")
    assert code == 1
    assert f"{files[2]} is corrupt: checksum mismatch" in err
    assert f"{files[4]} is corrupt: the file is truncated after 100 bytes" in err
    assert f"{files[6]} is missing" in err


def test_restore_by_time_prints_the_resolved_point_and_has_its_hash(files: list[Path]) -> None:
    when = ("--to-time", "2023-11-14T23:13:23.45+01:00")
    ran = backup("restore", "backups", *when, "--data-dir", "new", "--bump-revision", 0)
    revision = HISTORY[33].mark.revision
    assert ran == (
        0,
        "Requested time: 2023-11-14T22:13:23.450Z\n"
        f"Restoring revision {revision} of timeline t, recorded at 2023-11-14T22:13:23.300Z\n"
        f"Restored to new at revision {revision}\n",
        "",
    )
    assert verify("new", "").hash.hash == HISTORY[33].hash.value


def test_the_default_bump_exceeds_the_whole_backup_and_is_marked_compacted(
    files: list[Path],
) -> None:
    assert backup("restore", "backups", "--to-revision", 9, "--data-dir", "new").code == 0
    found = verify("new", "").hash
    assert found.revision == found.compact_revision == 2_000_000_000
    ran = backup("restore", "backups", "--to-revision", 9, "--snapshot", "s", "--bump-revision", 5)
    assert "at revision 14;" in ran.out and "will reuse for different data" in ran.err


def cluster_id(data_dir: str) -> int:
    wal, replay = Wal.open(f"{data_dir}/member/wal", (3, 1), background=False)
    wal.close()
    return Metadata.decode(replay.metadata).ClusterID


def test_the_printed_flags_give_other_members_the_same_state(files: list[Path]) -> None:
    def restore(name: str, *flags: str) -> Ran:
        member = ("--name", name, "--initial-advertise-peer-urls", f"http://{name}:2380")
        cluster = ("--data-dir", name, "--initial-cluster", THREE)
        return backup("restore", "backups", *member, *cluster, *flags)

    flags = restore("a").out.partition("from the same backup with: ")[2].split()
    Backup(Path("backups"), random_history(5, 70)).segment(60, 70)
    assert restore("b", *flags).code == 0
    first, second = verify("a", ""), verify("b", "")
    assert repr(first.hash) == repr(second.hash) and first.member_id != second.member_id
    assert restore("c").code == 0  # The latest state is now another state.
    assert cluster_id("a") == cluster_id("b") != cluster_id("c")


@pytest.mark.parametrize(
    "words", ["verify", "restore --data-dir new", "prune --retention 0", "snapshot"]
)
def test_an_empty_restart_makes_every_command_list_the_candidates(
    files: list[Path], words: str
) -> None:
    Backup(Path("backups"), HISTORY, timeline="empty", delay_ms=10**6).snapshot(0)
    before = sorted(Path().rglob("*"))
    ran = backup(*words.split(), "backups")
    assert ran.code == 1 and sorted(Path().rglob("*")) == before
    assert "--timeline empty  (0 keys at revision 1, 2023-11-14T22:30:00.000Z)" in ran.err
    assert f"--timeline t  ({len(HISTORY[60].keys)} keys at " in ran.err


def test_prune_counts_back_from_the_end_and_spares_a_corrupt_copy(files: list[Path]) -> None:
    writer = Backup(Path("backups"), random_history(5, 90))
    writer.snapshot(60)
    last = writer.segments(60, 90)[-1]
    prune = ("prune", "backups", "--retention-count=1")
    assert "removed 0 of 11" in backup(*prune, "--retention=7d").out
    assert "would remove 7 of 11" in backup(*prune, "--retention=2s", "--dry-run").out
    assert "--timeline is empty" in backup(*prune, "--retention=2s", "--timeline=").err
    last.rename("away")
    assert backup(*prune, "--retention=2s").code == 1 and all(map(Path.exists, files))
    os.rename("away", last)
    assert backup(*prune, "--retention=2s").code == 0 and not any(map(Path.exists, files))
    assert backup("verify", "backups").code == 0


def test_unknown_users_need_a_flag_unless_another_writer_has_them(files: list[Path]) -> None:
    history = random_history(5, 90)
    filler, exact = Backup(Path("backups"), history), Backup(Path("backups"), history, "b")
    filler.segment(60, 90, batch=1000, fills_gap=True)
    words = ("restore", "backups", "--to-revision", history[70].mark.revision, "--snapshot")
    ran = backup(*words, "1")
    assert ran.code == 1 and "--to-index 90" in ran.err
    assert backup(*words, "1", "--allow-stale-users").code == 0
    exact.segments(60, 80)
    assert backup(*words, "2").code == 0


@pytest.mark.parametrize("name", ["a", WATCH_WRITER], ids=["gap", "backup run of 0.7.0"])
def test_keys_from_after_auth_enable_are_not_restored_without_it(
    name: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    writer = TimelineWriter(str(tmp_path), timeline="1", writer=name)
    auth = 0 if name == WATCH_WRITER else 1 << 32  # `auth enable` changes neither half.
    snapshot = writer.snapshot()
    snapshot.mark(Mark(1, 1, 1000, auth=auth))
    snapshot.finish()
    segment = writer.segment(Position(1, 1), fills_gap=name != WATCH_WRITER)
    segment.add_rows((row_key(n, 0), encode_kv(b"k", 2, n, n - 1, b"", 0)) for n in (2, 3))
    if name != WATCH_WRITER:
        segment.add_changes([Change(3, b"auth", b"authEnabled", b"\1")])
    segment.mark(Mark(3, 3, 2000, auth=auth))
    segment.finish()
    ran = backup("restore", ".", "--to-revision=2", "--snapshot=a.db")
    nearest = 1 if name == WATCH_WRITER else 3
    assert ran.code == 1 and f"--to-index {nearest} " in ran.err
    assert backup("restore", ".", f"--to-index={nearest}", "--snapshot=a.db").code == 0
    assert backup("restore", ".", "--snapshot=b.db").code == (name == WATCH_WRITER)
    assert backup("restore", ".", "--snapshot=c.db", "--allow-stale-users").code == 0


def test_a_snapshot_file_has_the_recorded_hash_and_is_never_overwritten(files: list[Path]) -> None:
    words = ("restore", "backups", "--snapshot", "s.db", "--bump-revision", 0)
    assert backup(*words).code == 0
    check_digest("s.db")
    assert hash_file("s.db", 0).hash == HISTORY[60].hash.value
    assert os.stat("s.db").st_mode & 0o777 == 0o600
    assert "s.db already exists" in backup(*words).err


@pytest.mark.parametrize("flag", ["--data-dir", "--snapshot"])
def test_an_interrupted_restore_leaves_nothing(
    files: list[Path], monkeypatch: pytest.MonkeyPatch, flag: str
) -> None:
    def interrupt(*_: object) -> int:
        assert len(os.listdir()) == 3, "the output and the scratch directory exist by now"
        raise KeyboardInterrupt

    monkeypatch.setattr(State, "_add_unknown_leases", interrupt)
    with pytest.raises(KeyboardInterrupt):
        backup("restore", "backups", flag, "new", "--scratch-dir", ".")
    assert os.listdir() == ["backups"]


def test_an_encrypted_backup_needs_its_key(tmp_path: Path) -> None:
    key, other, directory = tmp_path / "a.key", tmp_path / "b.key", tmp_path / "backups"
    assert backup("keygen", key).code == backup("keygen", other).code == 0
    assert "already exists" in backup("keygen", key).err
    directory.mkdir()
    Backup(directory, HISTORY, keys=load_keys(str(key))).snapshot(60)
    assert backup("list", directory).code == 0
    for words in (("verify", directory), ("restore", directory, "--data-dir", tmp_path / "new")):
        assert "is encrypted; pass the backup's key file with --key-file" in backup(*words).err
        assert f"a key that is not in {other}" in backup(*words, "--key-file", other).err
        assert backup(*words, "--key-file", key)[::2] == (0, "")


def test_a_verification_without_space_has_its_own_exit_code(files: list[Path], monkeypatch) -> None:
    monkeypatch.setattr("shutil.disk_usage", lambda _: (1 << 30, (1 << 30) - 100, 100))
    ran = backup("verify", "backups")
    assert ran.code == 6 and "No space left on device" in ran.err, ran


@pytest.mark.parametrize(
    ("words", "code", "message"),
    [
        ("restore backups", 2, "pass exactly one of --data-dir, --snapshot"),
        ("restore backups --data-dir x --snapshot y", 2, "pass exactly one of"),
        ("restore backups --snapshot x --name a", 2, "--name applies only with --data-dir"),
        ("restore backups --data-dir x --to-revision 0", 2, "must be at least 1"),
        ("restore backups --data-dir x --to-time=", 2, "is not a valid time"),
        ("restore backups --data-dir x --to-time now --to-revision 3", 2, "not both"),
        ("restore backups --data-dir x --mark-compacted=false", 2, "--bump-revision 0"),
        ("restore backups --data-dir x --to-revision 999", 1, "only revisions 1 to"),
        ("restore backups --data-dir x --to-time 2020-01-01", 1, "only revisions 1 to"),
        (f"restore backups --data-dir x --bump-revision {1 << 63}", 1, "a smaller --bump"),
        ("restore backups --data-dir x --to-time 2999-01-01", 1, "in the future"),
        ("restore backups --data-dir x --require-auth", 1, "authentication disabled"),
        ("restore backups --data-dir backups", 1, "not empty"),
        ("restore backups --data-dir x --name a", 1, "in the initial cluster configuration"),
        ("restore backups --snapshot no/x", 1, "does not exist"),
        ("restore backups --data-dir x --timeline u", 1, "no timeline u; its timelines are t"),
        ("verify backups --key-file none", 1, "cannot read the key file none"),
        ("verify backups --scratch-dir none", 2, "is not a directory"),
        ("verify backups/t", 1, "is one timeline of a backup"),
        ("verify .", 1, "contains no backup"),
        ("list none", 1, "none: No such file or directory"),
        ("prune backups", 2, "--retention 30d"),
        ("prune backups --retention 1M", 2, "such as 12h or 7d"),
        ("prune backups --retention=-1d", 2, "must not be negative"),
        ("snapshot backups --timeout 0", 1, "check that a member"),
        ("restore backups --data-dir x --to-index 31", 1, "cannot restore index 31"),
        ("list", 2, "expected one argument"),
        ("list backups -w yaml", 2, "must be table or json"),
    ],
)
def test_bad_input_gets_an_error_and_creates_nothing(
    files: list[Path], words: str, code: int, message: str
) -> None:
    ran = backup(*words.split())
    assert ran.code == code and message in ran.err, ran
    assert os.listdir() == ["backups"]


@pytest.mark.parametrize(
    ("text", "seconds_ago"),
    [
        *(("now", 0), ("10m ago", 600), ("1h30m ago", 5400), (" 2 Days  ago", 172_800)),
        *(("1.5s ago", 1.5), ("1 hour 5 minutes ago", 3900), ("2023-11-14T22:13:10Z", 10)),
        *(("2023-11-14t22:13:10.5z", 9.5), ("2023-11-14T22:13:19.123456789Z", 0.877)),
        *(("2023-11-14 17:13:00 -0500", 20), ("2023-11-14 22:13 UTC", 20), ("22:13Z", 20)),
        *(("2023-11-14 23:13", 20), ("23:13:05", 15), ("9:13", 50_420), ("2023-11-14", 83_600)),
    ],
)
def test_times_may_be_rfc_3339_local_or_relative(
    berlin: None, text: str, seconds_ago: float
) -> None:
    assert parse_time(text, NOW_MS) == NOW_MS - round(seconds_ago * 1000)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        *((text, "not a valid time") for text in ("10m", "3 months ago", "01/02/2023", "1:", "9")),
        *((text, "not a valid time") for text in ("9999w ago", "0001-01-01", "1700000000")),
        ("1M ago", "minutes or months"),
        ("2023-10-29 02:30", "ambiguous"),
        ("2023-03-26 02:30", "ambiguous"),
    ],
)
def test_unclear_times_are_rejected(berlin: None, text: str, message: str) -> None:
    with pytest.raises(UsageError, match=message):
        parse_time(text, NOW_MS)
