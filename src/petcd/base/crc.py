"""The CRC-32C of several byte strings."""

from typing import Final

import google_crc32c

# One call of the library takes about as long as copying this many bytes.
_CALL_BYTES: Final = 2048


def extend_crc(crc: int, parts: list[bytes]) -> int:
    """Continue `crc` over the parts. Small parts are joined, and large ones are not copied."""
    size_bytes = sum(map(len, parts))
    for part in parts if size_bytes > _CALL_BYTES * len(parts) else [b"".join(parts)]:
        crc = google_crc32c.extend(crc, part)
    return crc
