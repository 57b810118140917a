"""Dumps round trip, and an invalid line is reported by its number."""

import io
import os
from contextlib import closing
from pathlib import Path

import pytest

from petcd.cli.keys.tree import Branch, grow
from petcd.tools.keys.file import Dump, InvalidDump, create_dump
from petcd.tools.keys.lines import End, Head, InvalidLine, Lease, Line, Node, Pair, read, written
from petcd.tools.keys.sorting import sorted_rows
from petcd.tools.keys.sources import Difference, differences

HEAD = written(Head(3, 7, "2026-01-31T12:00:00Z"))
END = written(End())


@pytest.mark.parametrize(
    ("api", "line"),
    [
        (3, Pair(b"a", b"1")),
        (3, Pair(b"\xff\x00", b"", 0x694D7AB1C2D3E4F5)),
        (3, Pair('ü \u2028\n"\\'.encode(), bytes(range(256)))),
        (3, Lease(77, 60, -1)),
        (2, Node("/a/b", "\n", 5)),
        (2, Node("/a", None)),
        (3, Head(2, 9, "now")),
        (3, End()),
    ],
)
def test_a_line_is_read_as_it_was_written(api: int, line: Line) -> None:
    text = written(line)
    assert text.count(b"\n") == 1
    assert read(text, api) == line


@pytest.mark.parametrize(
    ("text", "why"),
    [
        (b'{"key":"a","value":"1"', "not valid JSON"),
        (b'{"key":"\xff","value":"1"}', "save the file as UTF-8"),
        (b'["a"]', "not a JSON object"),
        (b'{"value":"1"}', "the key is missing"),
        (b'{"key":"a"}', "the value is missing"),
        (b'{"key":"","value":"1"}', "the key is empty"),
        (b'{"key":"a","value":1}', "the value is not a string"),
        (b'{"key":"a","value":"1","leas":"7"}', "unknown field 'leas'"),
        (b'{"key":"a","value":"1","lease":"x"}', "not a hexadecimal"),
        (b'{"key":"a","value":{"base64":"?"}}', "not valid base64"),
        (b'{"key":"\\ud800","value":"1"}', "unpaired surrogate"),
        (b'{"lease":"7","granted":-1,"remaining":1}', "granted must be an integer"),
        (b'{"dump":2}', "format 2; this petcd reads format 1"),
        (b"[" * 100_000, "not valid JSON"),
    ],
)
def test_an_invalid_line_is_rejected_with_the_reason(text: bytes, why: str) -> None:
    with pytest.raises(InvalidLine, match=why):
        read(text, 3)


def keys_in(data: bytes) -> list[tuple[int, Pair | Node]]:
    return list(Dump(io.BytesIO(data), "x").entries())


def test_files_are_read_as_editors_and_shells_write_them() -> None:
    plain = HEAD + written(Pair("ü".encode(), b"1")) + END
    text, found = plain.decode(), [(2, Pair("ü".encode(), b"1"))]
    assert keys_in(plain) == keys_in(plain.rstrip()) == keys_in(plain + b"\n\n") == found
    assert keys_in(b"\xef\xbb\xbf" + plain.replace(b"\n", b"\r\n")) == found
    assert keys_in(text.replace("\n", "\r").encode()) == found
    with pytest.raises(InvalidDump, match="line 1: not UTF-8; save the file as UTF-8"):
        keys_in(text.encode("utf-16"))


def test_invalid_lines_are_reported_by_number() -> None:
    with pytest.raises(InvalidDump) as told:
        keys_in(HEAD + b'{"key":1}\n\n' + written(Pair(b"a", b"", 5)) + b"x\n" + END)
    assert [line.partition(":")[0] for line in str(told.value).split("\n")[1:]] == [
        *("  line 2", "  line 4", "  line 5"),
    ]


@pytest.mark.parametrize(
    ("data", "why"),
    [
        (b"", "is empty"),
        (b"hello\n", "x is not a dump or .*: line 1"),
        (written(Pair(b"a", b"")) + END, "header line is missing"),
        (HEAD + written(Pair(b"a", b"")), "truncated after line 2"),
        (HEAD + END + written(Pair(b"a", b"")), "line 3: unexpected line after the end"),
        (HEAD + HEAD + END, "line 2: duplicate header"),
    ],
)
def test_an_invalid_or_truncated_dump_is_rejected(data: bytes, why: str) -> None:
    with pytest.raises(InvalidDump, match=why):
        keys_in(data)


def test_a_pipe_is_read_twice_as_well() -> None:
    reading, writing = os.pipe()
    with open(writing, "wb") as end:
        end.write(HEAD + written(Pair(b"a", b"1")) + END)
    with open(reading, "rb") as pipe, closing(Dump(pipe, "x")) as dump:
        assert [entry for _, entry in dump.entries()] == [Pair(b"a", b"1")]


def test_a_file_appears_atomically_and_overwrites_only_on_request(tmp_path: Path) -> None:
    path = tmp_path / "a"
    with create_dump(str(path), replace=False) as new:
        new.file.write(b"1")
        assert not path.exists()
        new.publish()
    with pytest.raises(FileExistsError):
        create_dump(str(path), replace=False)
    with pytest.raises(KeyboardInterrupt), create_dump(str(path), replace=True) as new:
        new.file.write(b"2")
        raise KeyboardInterrupt
    assert path.read_bytes() == b"1"
    assert list(tmp_path.iterdir()) == [path]


def test_a_file_that_came_meanwhile_is_not_replaced(tmp_path: Path) -> None:
    path = tmp_path / "a"
    with pytest.raises(FileExistsError), create_dump(str(path), replace=False) as new:
        path.write_bytes(b"theirs")
        new.publish()
    assert path.read_bytes() == b"theirs"


def test_file_systems_without_hard_links_get_the_file_too(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(*_: object) -> None:
        raise PermissionError(1, "Operation not permitted")

    monkeypatch.setattr(os, "link", refuse)
    path = tmp_path / "a"
    with create_dump(str(path), replace=False) as new:
        new.file.write(b"1")
        new.publish()
    path.unlink()
    with pytest.raises(FileExistsError), create_dump(str(path), replace=False) as new:
        path.write_bytes(b"theirs")
        new.publish()
    assert path.read_bytes() == b"theirs" and list(tmp_path.iterdir()) == [path]


def test_a_pipe_is_written_to_and_stays_one(tmp_path: Path) -> None:
    path = tmp_path / "pipe"
    os.mkfifo(path)
    reading = os.open(path, os.O_RDONLY | os.O_NONBLOCK)
    with open(reading, "rb") as pipe, create_dump(str(path), replace=True) as new:
        new.file.write(b"1")
        new.publish()
        assert pipe.read(1) == b"1"
    assert path.is_fifo()


@pytest.mark.parametrize("run_bytes", [1, 700, 1 << 20])
def test_rows_are_sorted_and_the_last_of_each_key_counts(run_bytes: int) -> None:
    rows = [(b"%d" % (n * 7 % 10), b"%d" % n) for n in range(30)]
    assert list(sorted_rows(rows, run_bytes)) == sorted(dict(rows).items())


def test_two_sides_are_walked_in_step() -> None:
    left = iter([Pair(b"a", b"1"), Pair(b"b", b"1"), Pair(b"c", b"1"), Pair(b"e", b"1")])
    right = iter([Pair(b"b", b"1"), Pair(b"c", b"2", 7), Pair(b"d", b"1")])
    assert list(differences(left, right)) == [
        Difference(b"a", b"1", None),
        Difference(b"c", b"1", b"2"),
        Difference(b"d", None, b"1"),
        Difference(b"e", b"1", None),
    ]


def test_a_tree_sums_the_keys_beyond_its_depth_and_width_limits() -> None:
    root = Branch(b"", 0, True)
    pairs = [Pair(key, b"11") for key in (b"/a/b/1", b"/a/b/2", b"/a/c", b"/b", b"/c", b"/c/d")]
    grow(root, pairs, separator=b"/", depth_max=2, limit=3)
    assert (root.count, root.size) == (6, 36)
    assert [(b.raw_key, b.count) for b in root.below] == [(b"/a/", 3), (b"/b", 1), (b"/c", 1)]
    assert [(b.raw_key, b.count) for b in root.below[0].below] == [(b"/a/b/", 2), (b"/a/c", 1)]
    assert not root.below[0].below[0].below
