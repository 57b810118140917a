"""A fault that the simulator injects into a data directory really changes the files."""

import pytest

from sim.startup.volume import Volume

SEGMENTS = [b"first entry", b"second entry", b"only a header"]


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (b"header", [b"first entry", b"second entry", b"only a "]),
        (b"entry", [b"first entry", b"second "]),
        (b"absent", SEGMENTS),
    ],
)
def test_a_torn_wal_ends_at_the_entry_in_any_segment(tmp_path, text, expected):
    volume = Volume(tmp_path)
    wal = volume.path / "member/wal"
    wal.mkdir(parents=True)
    for sequence, data in enumerate(SEGMENTS):
        (wal / f"{sequence}.wal").write_bytes(data)
    volume.tear_wal(text)
    assert [segment.read_bytes() for segment in volume.segments()] == expected
    assert volume.facts.is_unsafe == (expected != SEGMENTS)
