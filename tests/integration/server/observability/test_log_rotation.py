"""Log files that are full, old, or cannot be renamed."""

import gzip
import json
import os
import threading

import pytest

from petcd.server.config.flag_texts import ConfigError
from petcd.server.config.log_flags import Rotation, read_rotation
from petcd.server.config.settings import load_config
from petcd.server.observability.log import Logger


@pytest.fixture
def written(tmp_path):
    """Writes this many lines of a hundred bytes, and returns all files of the log by name."""

    def write(count, rotation):
        path = tmp_path / "etcd.log"
        log = Logger(level="info", style="json", outputs=(str(path),), rotation=rotation)
        for number in range(count):
            log.info("a line", number=number, text="x" * 40)
        log.close()
        for thread in tidying():
            thread.join()
        return {each.name: each.read_bytes() for each in sorted(tmp_path.iterdir())}

    return write


def tidying():
    return [thread for thread in threading.enumerate() if thread.name.startswith("log rotation")]


def numbers(data):
    return [json.loads(line)["number"] for line in data.splitlines()]


def rotation(**changes):
    every = Rotation(1000, days_max=0, backups_max=0, local_time=False, compress=False)
    return every._replace(**changes)


@pytest.fixture
def clock(monkeypatch):
    """Old files are named by milliseconds: each has one of its own here."""
    now = [1_700_000_000.0]

    def tick():
        now[0] += 0.002
        return now[0]

    monkeypatch.setattr("petcd.server.observability.log_rotation.time.time", tick)


def test_a_full_file_is_rotated_and_no_line_is_lost(written, clock):
    files = written(30, rotation())
    assert len(files) > 3 and list(files)[-1] == "etcd.log"
    assert all(len(data) <= 1000 for data in files.values())
    assert [number for data in files.values() for number in numbers(data)] == list(range(30))


def test_old_files_are_compressed_and_the_oldest_are_deleted(written, clock):
    files = written(60, rotation(backups_max=2, compress=True))
    *old, last = files.items()
    assert len(old) == 2 and all(name.endswith(".log.gz") for name, _ in old)
    kept = [number for _, data in old for number in numbers(gzip.decompress(data))]
    assert kept + numbers(last[1]) == list(range(kept[0], 60))


def test_shutdown_does_not_wait_for_the_processing_of_old_files(tmp_path, monkeypatch):
    """A hundred megabytes take seconds, and there may be many such files."""
    (tmp_path / "etcd-2001-01-01T00-00-00.000.log").write_text("old\n")
    may_go_on = threading.Event()
    monkeypatch.setattr(
        "petcd.server.observability.log_rotation._compress", lambda path: may_go_on.wait(5)
    )
    outputs = (str(tmp_path / "etcd.log"),)
    Logger(level="info", style="json", outputs=outputs, rotation=rotation(compress=True)).close()
    [thread] = tidying()
    assert thread.daemon
    may_go_on.set()
    thread.join()


def test_new_files_keep_the_mode_of_the_old_file(written, tmp_path, clock):
    (tmp_path / "etcd.log").touch()
    (tmp_path / "etcd.log").chmod(0o640)
    assert len(written(30, rotation(compress=True))) > 3
    assert {each.stat().st_mode & 0o777 for each in tmp_path.iterdir()} == {0o640}


def test_a_missing_directory_is_created(tmp_path):
    outputs = (str(tmp_path / "new" / "logs" / "etcd.log"),)
    Logger(level="info", style="json", outputs=outputs, rotation=rotation()).close()
    assert os.path.exists(*outputs)


def test_expired_files_are_deleted_and_unrelated_files_are_kept(written, tmp_path):
    for name in ("etcd-2001-01-01T00-00-00.000.log", "etcd-notes.log"):
        (tmp_path / name).write_text("old\n")
        os.utime(tmp_path / name, (0, 0))
    assert list(written(1, rotation(days_max=1))) == ["etcd-notes.log", "etcd.log"]


def test_logging_continues_if_the_file_cannot_be_renamed(written, monkeypatch):
    def refuse(*_):
        raise PermissionError

    monkeypatch.setattr("petcd.server.observability.log_rotation.os.rename", refuse)
    assert numbers(written(30, rotation())["etcd.log"]) == list(range(30))


def test_a_fifo_is_not_rotated(tmp_path):
    os.mkfifo(tmp_path / "pipe")
    reader = os.open(tmp_path / "pipe", os.O_RDONLY | os.O_NONBLOCK)
    log = Logger(
        level="info",
        style="json",
        outputs=(str(tmp_path / "pipe"),),
        rotation=rotation(bytes_max=9),
    )
    log.info("one")
    log.info("two")
    log.close()
    assert os.read(reader, 9999).count(b"\n") == 2 and os.listdir(tmp_path) == ["pipe"]
    os.close(reader)


def test_settings_are_read_as_etcd_writes_them():
    full = '{"maxsize": 5, "maxage": 7, "maxbackups": 3, "localtime": true, "compress": true}'
    assert read_rotation(full) == Rotation(5 << 20, 7, 3, True, True)
    for empty in ("{}", '{"maxsize": null, "maxage": -1, "maxbackups": -1}'):
        assert read_rotation(empty) == Rotation(100 << 20, 0, 0, False, False)


@pytest.mark.parametrize(
    ("flags", "text"),
    [
        ([], "--log-outputs requires a single file path"),
        (["--log-outputs=a.log,b.log"], "--log-outputs requires a single file path"),
        (["--log-outputs=a.log", "--log-rotation-config-json={"], "--log-rotation-config-json: "),
        (
            ["--log-outputs=a.log", '--log-rotation-config-json={"maxage": "x"}'],
            "maxage must be a whole number",
        ),
    ],
)
def test_invalid_settings_are_rejected(flags, text):
    with pytest.raises(ConfigError, match=text):
        load_config(["--enable-log-rotation", *flags], {})
