"""The CRC-32C of several byte strings."""

from random import Random

import google_crc32c
import pytest

from petcd.base.crc import extend_crc


@pytest.mark.parametrize("sizes", [(), (0,), (17, 64, 17, 0), (17, 65_000, 0, 17, 3)])
def test_the_crc_is_that_of_the_joined_parts(sizes: tuple[int, ...]) -> None:
    parts = [Random(size).randbytes(size) for size in sizes]
    assert extend_crc(0xFEDCBA98, parts) == google_crc32c.extend(0xFEDCBA98, b"".join(parts))
