"""Seeded bugs that the single-member campaign must catch. They need the uncompiled modules."""

from collections.abc import Callable
from contextlib import AbstractContextManager
from unittest.mock import patch

from petcd.base.buckets import Row
from petcd.server.start import opening
from petcd.storage.checksums import CHECKSUM_BYTES, Verifier

_rows, _lookup = Verifier.rows, Verifier.lookup


def _without_manifest(self: Verifier, bucket: bytes, sealed: list[Row], _: list[Row]) -> list[Row]:
    return _rows(self, bucket, sealed, [(key, value[-CHECKSUM_BYTES:]) for key, value in sealed])


def _trusting_a_miss(
    self: Verifier, bucket: bytes, key: bytes, sealed: bytes | None, checksum: bytes | None
) -> bytes | None:
    return None if sealed is None else _lookup(self, bucket, key, sealed, checksum)


BUGS: dict[str, Callable[[], AbstractContextManager[object]]] = {
    "checksum-ignored": lambda: patch.object(Verifier, "check", lambda *_: None),
    "scan-ignores-manifest": lambda: patch.object(Verifier, "rows", _without_manifest),
    "lookup-ignores-manifest": lambda: patch.object(Verifier, "lookup", _trusting_a_miss),
    "startup-skips-buckets": lambda: patch.object(opening, "verify_buckets", lambda *_: None),
}
