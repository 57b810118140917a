"""The container of a backup file: a header, then checksummed and optionally encrypted frames.

::

    header   "petcdbak" | format, u16 | cipher, u16 | CRC-32C of these 12 bytes, u32
    frame    length, u32 | CRC-32C of the length, u32 | running CRC-32C, u32 | payload
    end      a frame of length 0

The running CRC covers the header and all payloads so far, so it also detects reordered frames. The
checksums cover the ciphertext. A file can therefore be checked without its key, and a wrong key is
never mistaken for corruption.
"""

import errno
from collections.abc import Generator, Iterator
from struct import Struct
from typing import BinaryIO, Final

import google_crc32c

from petcd.storage.backup.encryption import OVERHEAD_BYTES, Decryptor, Encryptor, Keys
from petcd.storage.backup.errors import BackupError, CorruptFile, WrongKey

FORMAT: Final = 2
_MAGIC: Final = b"petcdbak"
_PLAINTEXT, _SECRETSTREAM = 0, 1
_HEADER: Final = Struct(">8sHH")
_U32: Final = Struct(">I")
_FRAME: Final = Struct(">4sII")
_HEADER_BYTES: Final = _HEADER.size + _U32.size
# The most memory that a length can claim before its payload has passed the running checksum. The
# length's own checksum is not enough: the CRC-32C of four 0xFF bytes is four 0xFF bytes.
_UNCHECKED_BYTES_MAX: Final = 4 << 20


class FrameWriter:
    """Writes messages to an empty file. `size` is the number of bytes written so far."""

    def __init__(self, file: BinaryIO, keys: Keys | None) -> None:
        self.file = file
        fields = _HEADER.pack(_MAGIC, FORMAT, _PLAINTEXT if keys is None else _SECRETSTREAM)
        self._crc: int = google_crc32c.value(fields)
        self.size = file.write(fields + _U32.pack(self._crc))
        self._encryptor = None if keys is None else Encryptor(keys, fields)
        if self._encryptor is not None:
            self._write_frame(self._encryptor.header)

    @property
    def checksum(self) -> bytes:
        """The running checksum of everything written so far."""
        return _U32.pack(self._crc)

    def final_size(self, message: bytes) -> int:
        """Return the size of the file if `message` becomes its last message."""
        return self.size + len(message) + 2 * _FRAME.size + OVERHEAD_BYTES * bool(self._encryptor)

    def write(self, message: bytes, *, is_last: bool = False) -> None:
        """Append a non-empty message. The last message also ends the file. Raises OSError."""
        if self._encryptor is not None:
            message = self._encryptor.encrypt(message, is_last=is_last)
        self._write_frame(message)
        if is_last:
            self._write_frame(b"")

    def _write_frame(self, payload: bytes) -> None:
        length = _U32.pack(len(payload))
        self._crc = google_crc32c.extend(self._crc, payload)
        self.size += self.file.write(_FRAME.pack(length, google_crc32c.value(length), self._crc))
        self.size += self.file.write(payload)


def read_messages(path: str, keys: Keys | None) -> Generator[bytes]:
    """Yield the messages of a file, each only after it has been checked.

    Raises CorruptFile, WrongKey, BackupError for a newer format, and OSError.
    """
    with open(path, "rb") as file:
        fields, cipher = _read_header(file, path)
        payloads = _read_payloads(file, path, fields)
        if cipher == _PLAINTEXT:
            yield from payloads
        elif keys is None:
            raise WrongKey(path, None)
        else:
            decryptor = Decryptor(keys, associated=fields, header=next(payloads, b""))
            yield from _decrypt(payloads, decryptor, path, keys)


def check_frames(path: str) -> None:
    """Check all checksums of a file, which needs no key. Raises BackupError, OSError."""
    with open(path, "rb") as file:
        for _ in _read_payloads(file, path, _read_header(file, path)[0]):
            pass


def is_encrypted(path: str) -> bool:
    """Return whether a file is encrypted. Raises BackupError, OSError."""
    with open(path, "rb") as file:
        return _read_header(file, path)[1] != _PLAINTEXT


def _read_header(file: BinaryIO, path: str) -> tuple[bytes, int]:
    """Return the header without its checksum, and the cipher."""
    header = _read_exactly(file, path, _HEADER_BYTES)
    fields = header[: _HEADER.size]
    magic, version, cipher = _HEADER.unpack(fields)
    if magic != _MAGIC or header[_HEADER.size :] != _U32.pack(google_crc32c.value(fields)):
        raise CorruptFile(path, "the file header is invalid")
    if not 1 <= version <= FORMAT or cipher not in (_PLAINTEXT, _SECRETSTREAM):
        raise BackupError(
            f"{path} has backup format {version} with cipher {cipher}, which this version of petcd "
            "cannot read; upgrade petcd"
        )
    return fields, cipher


def _read_payloads(file: BinaryIO, path: str, fields: bytes) -> Iterator[bytes]:
    crc = google_crc32c.value(fields)
    while True:
        offset = file.tell()
        length, length_crc, expected = _FRAME.unpack(_read_exactly(file, path, _FRAME.size))
        (size,) = _U32.unpack(length)
        if google_crc32c.value(length) != length_crc or (
            size > _UNCHECKED_BYTES_MAX and _checksum_ahead(file, path, size, crc) != expected
        ):
            raise CorruptFile(path, f"checksum mismatch in the frame at byte {offset}")
        payload = _read_exactly(file, path, size)
        crc = google_crc32c.extend(crc, payload)
        if crc != expected:
            raise CorruptFile(path, f"checksum mismatch in the frame at byte {offset}")
        if not payload:
            break
        yield payload
    if file.read(1):
        raise CorruptFile(path, f"unexpected data after byte {file.tell() - 1}")


def _checksum_ahead(file: BinaryIO, path: str, size: int, crc: int) -> int:
    """Extend `crc` by the next `size` bytes in bounded memory, and return to their start."""
    start = file.tell()
    for done in range(0, size, _UNCHECKED_BYTES_MAX):
        chunk = _read_exactly(file, path, min(size - done, _UNCHECKED_BYTES_MAX))
        crc = google_crc32c.extend(crc, chunk)
    file.seek(start)
    return crc


def _read_exactly(file: BinaryIO, path: str, size: int) -> bytes:
    try:
        data = file.read(size)
    except OSError as error:
        if error.errno != errno.EIO:
            raise
        raise CorruptFile(path, f"reading failed ({error.strerror})") from None
    if len(data) < size:
        raise CorruptFile(path, f"the file is truncated after {file.tell()} bytes")
    return data


def _decrypt(
    payloads: Iterator[bytes], decryptor: Decryptor, path: str, keys: Keys
) -> Iterator[bytes]:
    for number, payload in enumerate(payloads):
        message = None if decryptor.is_finished else decryptor.decrypt(payload)
        if message is None and number == 0:
            raise WrongKey(path, keys.path)
        if message is None:
            raise CorruptFile(path, "authentication failed, so the encrypted data was modified")
        yield message
    if not decryptor.is_finished:
        raise CorruptFile(path, "the encrypted data is truncated")
