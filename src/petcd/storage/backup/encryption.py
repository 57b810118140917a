"""Key files, and the encryption of backup files with libsodium's secretstream.

A key file has one base64-encoded 256-bit key per line. The first key encrypts new files, and all
keys are tried for decryption, which allows key rotation.

secretstream (XChaCha20-Poly1305) authenticates each message and its position in the stream, and
tags the last message. Modified, reordered and truncated streams are therefore detected.

Source: the `crypto_secretstream` API of libsodium.
"""

import base64
import os
from dataclasses import dataclass, field
from typing import Final

from nacl import bindings as sodium
from nacl.exceptions import CryptoError

from petcd.base.go_text.redaction import redact_key_path
from petcd.base.saved_text import UnreadableText, decode
from petcd.storage.backup.errors import KeyRejected
from petcd.storage.files import FILE_MODE, sync_data, sync_directory

KEY_BYTES: Final = sodium.crypto_secretstream_xchacha20poly1305_KEYBYTES
OVERHEAD_BYTES: Final = sodium.crypto_secretstream_xchacha20poly1305_ABYTES  # of each message
_MESSAGE: Final = sodium.crypto_secretstream_xchacha20poly1305_TAG_MESSAGE
_FINAL: Final = sodium.crypto_secretstream_xchacha20poly1305_TAG_FINAL
# Enough for over a thousand keys. The limit keeps a mistyped path from reading a large file.
_KEY_FILE_BYTES_MAX: Final = 1 << 16


@dataclass(frozen=True, slots=True)
class Keys:
    """The keys from the key file at `path`."""

    path: str
    secrets: tuple[bytes, ...] = field(repr=False)


def create_key_file(path: str) -> None:
    """Write a new random key to `path`, with mode 0600. Raises OSError, also if `path` exists."""
    key = sodium.crypto_secretstream_xchacha20poly1305_keygen()
    with open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, FILE_MODE), "wb") as file:
        file.write(base64.b64encode(key) + b"\n")
        file.flush()
        sync_data(file.fileno())
    sync_directory(os.path.dirname(path))


def load_keys(path: str) -> Keys:
    """Read a key file, skipping empty lines and `#` comments. Raises KeyRejected."""
    advice = (
        "check the path, or restore the file from another member or from your copy; "
        "existing backups can be decrypted only with their original key"
    )
    try:
        with open(path, "rb") as file:
            text = decode(file.read(_KEY_FILE_BYTES_MAX))
    except OSError as error:
        shown = redact_key_path(path)
        raise KeyRejected(f"cannot read the key file {shown}: {error.strerror}") from None
    except UnreadableText:
        raise KeyRejected(f"{path} is not a backup key file: it is not text; {advice}") from None
    secrets = []
    for number, line in enumerate(text.splitlines(), 1):
        if encoded := line.partition("#")[0].strip():
            secrets.append(_decode_key(encoded))
            if len(secrets[-1]) != KEY_BYTES:
                why = f"line {number} is not {KEY_BYTES} bytes in base64"
                raise KeyRejected(f"{path} is not a backup key file: {why}; {advice}")
    if not secrets:
        raise KeyRejected(f"the key file {path} contains no key; {advice}")
    return Keys(path, tuple(secrets))


def _decode_key(text: str) -> bytes:
    try:
        return base64.b64decode(text, validate=True)
    except ValueError:
        return b""


class Encryptor:
    """Encrypts the messages of one file. `header` must be stored before the messages."""

    def __init__(self, keys: Keys, associated: bytes) -> None:
        self._associated = associated
        self._state = sodium.crypto_secretstream_xchacha20poly1305_state()
        self.header = sodium.crypto_secretstream_xchacha20poly1305_init_push(
            self._state, keys.secrets[0]
        )

    def encrypt(self, message: bytes, *, is_last: bool) -> bytes:
        """Return the ciphertext of the next message."""
        return sodium.crypto_secretstream_xchacha20poly1305_push(
            self._state, message, self._associated, _FINAL if is_last else _MESSAGE
        )


class Decryptor:
    """Decrypts the messages of one file, with whichever key decrypts the first message."""

    def __init__(self, keys: Keys, *, associated: bytes, header: bytes) -> None:
        self._associated = associated
        self._header = header
        self._secrets = keys.secrets
        self._state: sodium.crypto_secretstream_xchacha20poly1305_state | None = None
        self.is_finished = False

    def decrypt(self, ciphertext: bytes) -> bytes | None:
        """Return the next message, or None if the message fails authentication."""
        if self._state is not None:
            return self._pull(self._state, ciphertext)
        for secret in self._secrets:
            state = sodium.crypto_secretstream_xchacha20poly1305_state()
            try:
                sodium.crypto_secretstream_xchacha20poly1305_init_pull(state, self._header, secret)
            except CryptoError:
                return None
            if (message := self._pull(state, ciphertext)) is not None:
                self._state = state
                return message
        return None

    def _pull(
        self, state: sodium.crypto_secretstream_xchacha20poly1305_state, ciphertext: bytes
    ) -> bytes | None:
        try:
            message, tag = sodium.crypto_secretstream_xchacha20poly1305_pull(
                state, ciphertext, self._associated
            )
        except CryptoError:
            return None
        self.is_finished = tag == _FINAL
        return message
