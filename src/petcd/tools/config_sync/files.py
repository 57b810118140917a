"""Turns configuration files and folders into keys.

The settings of a file that the user names are directly under the prefix. In a folder, each file's
path without its extension comes first: `port` in `pay/db.yaml` is the key `pay/db/port`.

`apply` deletes the keys that are missing here, so a file that cannot be read is always an error.
"""

import os
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Final, NamedTuple

from petcd.base.saved_text import UnreadableText, decode
from petcd.tools.config_sync.formats import READERS, BadText, Names, Setting, toml_line
from petcd.tools.keys.lines import Pair
from petcd.tools.keys.names import shown

KEYS_MAX: Final = 1_000_000
"""Bounds the memory, because a few lines of YAML aliases can expand to billions of keys."""
_EXTENSIONS: Final = ", ".join(f".{extension}" for extension in READERS)


class BadFiles(Exception):
    """A file is unreadable, invalid or ambiguous. The message names the file."""


class _File(NamedTuple):
    path: Path
    extension: str
    names: Names
    text: str

    def place(self, setting: Setting) -> str:
        return f"{self.path}:{setting.line or toml_line(self.text, setting.names)}"


def read_keys(paths: Sequence[str], prefix: bytes, warn: Callable[[str], None]) -> list[Pair]:
    """Return the keys that the files and folders describe, in key order. Raises BadFiles."""
    origins: dict[bytes, tuple[_File, Setting]] = {}
    pairs: list[Pair] = []
    try:
        files = [file for path in paths for file in _files(path, warn)]
    except OSError as error:
        raise BadFiles(f"{error.filename}: {error.strerror}") from None
    for file in files:
        for setting in _settings(file):
            pair = _pair(prefix, file, setting)
            if pair.key in origins:
                other, first = origins[pair.key]
                raise BadFiles(
                    f"{file.place(setting)}: {shown(pair.key)} is already set at "
                    f"{other.place(first)}; remove one of the two"
                )
            if len(pairs) == KEYS_MAX:
                raise BadFiles(f"{file.path}: the files have more than {KEYS_MAX} keys")
            origins[pair.key] = file, setting
            pairs.append(pair)
    return sorted(pairs)


def _settings(file: _File) -> Iterator[Setting]:
    is_empty = True
    try:
        for setting in READERS[file.extension](file.text):
            is_empty = False
            yield setting
    except BadText as error:
        raise BadFiles(f"{file.path}:{error.line}: {error}") from None
    except RecursionError:
        raise BadFiles(f"{file.path}: the values are nested too deeply, or in a cycle") from None
    if is_empty:  # It may be the result of a failed copy or of a failed generator.
        raise BadFiles(f"{file.path} has no settings; to delete its keys, leave the file out")


def _pair(prefix: bytes, file: _File, setting: Setting) -> Pair:
    path = "/".join(file.names + setting.names)
    if "//" in f"/{path}/":
        why = "a name must not be empty, or start or end with a slash"
        raise BadFiles(f"{file.place(setting)}: {path!r} is not a key path: {why}")
    try:
        return Pair(prefix + path.encode(), setting.value.encode())
    except UnicodeEncodeError:
        raise BadFiles(f"{file.place(setting)}: the name or value is not valid Unicode") from None


def _files(text: str, warn: Callable[[str], None]) -> list[_File]:
    path = Path(text)
    if os.path.isdir(text):  # Unlike `Path`, this does not take "" for the current directory.
        if files := list(_walk(path, (), warn)):
            return files
        raise BadFiles(f"{path} has no configuration files ({_EXTENSIONS})")
    os.stat(text)
    extension = path.name.rpartition(".")[2].lower()
    if extension not in READERS and path.name.startswith(".env."):
        extension = "env"
    if extension not in READERS:
        raise BadFiles(f"{path}: unknown format; the name must end with one of {_EXTENSIONS}")
    return [_read(path, extension, ())]


def _walk(folder: Path, names: Names, warn: Callable[[str], None]) -> Iterator[_File]:
    if any(folder.samefile(above) for above in folder.parents[: len(names)]):
        raise BadFiles(f"{folder} is a link to a folder that contains it")
    for path in sorted(folder.iterdir()):
        stem, dot, extension = path.name.rpartition(".")
        if path.name.startswith(".") and path.name != ".env":  # such as .git and .gitlab-ci.yml
            if path.name.startswith(".env."):
                warn(f"skipping {path}: it is hidden; to read it, name it NAME.env")
        elif path.is_dir():
            yield from _walk(path, (*names, path.name), warn)
        elif dot and extension.lower() in READERS:
            yield _read(path, extension.lower(), (*names, stem) if stem else names)
        else:
            path.stat()  # A broken link may have led to a folder.
            warn(f"skipping {path}: the name does not end with one of {_EXTENSIONS}")


def _read(path: Path, extension: str, names: Names) -> _File:
    try:
        return _File(path, extension, names, decode(path.read_bytes()))
    except UnreadableText as error:
        raise BadFiles(f"{path}: {error}") from None
