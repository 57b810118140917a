"""Which version the Status RPC reports to which client."""

from types import SimpleNamespace

import pytest

from petcd.api.v3.client_version import client_version, status_version


@pytest.mark.parametrize(
    ("in_effect", "declared", "reported"),
    [
        *((5, b"3.4", 5), (5, b"3.5", 5), (5, b"3.5.33", 5), (5, b"3.6", 5), (5, b"3.7", 6)),
        *((5, b"3.8", 7), (5, b"4.0", 7), (5, b"", 5), (5, b"\xff", 5), (5, b"0.0", 5)),
        *((6, b"3.5", 6), (7, b"3.7", 7), (7, b"", 7)),
    ],
)
def test_status_reports_the_lowest_version_that_the_client_accepts(in_effect, declared, reported):
    call = SimpleNamespace(metadata=lambda: {b"client-api-version": declared})
    version = status_version(in_effect=(3, in_effect), client=client_version(call))
    assert version.startswith(f"3.{reported}.")
