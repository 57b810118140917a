"""Resource files: `conf.d/*.toml`, one for each file that is written.

```
[template]
src = "nginx.conf.tmpl"          below templates/
dest = "/etc/nginx/nginx.conf"
keys = ["/nginx"]                keys, and all below them
```
"""

from __future__ import annotations

import os
import posixpath
import pwd
import tomllib
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any, Final

from petcd.saved_text import encoding_of

KINDS: Final[Mapping[str, type]] = {
    "src": str,
    "dest": str,
    "keys": list,
    "prefix": str,
    "mode": str,
    "owner": str,
    "uid": int,
    "gid": int,
    "check_cmd": str,
    "reload_cmd": str,
}
REQUIRED: Final = ("src", "dest")
ID_END: Final = (1 << 32) - 1
"""Of users and groups: to the system it means that a file keeps what it has."""


class BadResource(Exception):
    """A resource or template that cannot be used; the text names the file and says why."""


@dataclass(frozen=True, slots=True)
class Resource:
    """What one resource file says. `keys` are whole, with the prefix; `mode`, `uid` and `gid` are
    None where the file keeps what it has."""

    path: str
    template: str
    dest: str
    keys: tuple[str, ...]
    prefix: str
    mode: int | None = None
    uid: int | None = None
    gid: int | None = None
    check_cmd: str = ""
    reload_cmd: str = ""

    def names(self, values: Mapping[str, str]) -> dict[str, str]:
        """Those of the values that belong to the resource, by their names in its template."""
        start = len(self.prefix.rstrip("/"))
        return {
            posixpath.normpath("/" + key[start:].lstrip("/")): value
            for key, value in values.items()
            if any(is_below(key, above) for above in self.keys)
        }


def is_below(key: str, above: str) -> bool:
    """Whether a key is `above` or lies below it."""
    return key == above or key.startswith(above.rstrip("/") + "/")


def read_text(path: str) -> str:
    """A file of a user, in any encoding of Unicode. Where it is UTF-8, other bytes are kept as
    surrogates. Raises OSError."""
    with open(path, "rb") as file:
        encoding, text = encoding_of(file.read())
    return text.decode(encoding, "surrogateescape" if encoding == "utf-8" else "replace")


def resources(folder: str, prefix: str, warn: Callable[[str], None]) -> list[Resource]:
    """All resources below `folder`/conf.d, in the order of their paths. `prefix` takes the place of
    theirs. Raises BadResource."""
    top = os.path.join(folder, "conf.d")
    if not os.path.isdir(top):
        raise BadResource(f"{top}: no such folder; --confdir names the one that conf.d is in")
    paths = [
        os.path.join(where, name)
        for where, _, names in os.walk(top)
        for name in names
        if name.endswith(".toml")
    ]
    if not paths:
        raise BadResource(f"{top}: there is no .toml file in it")
    return [resource(path, folder, prefix, warn) for path in sorted(paths)]


def resource(path: str, folder: str, prefix: str, warn: Callable[[str], None]) -> Resource:
    """Read one resource file. Raises BadResource."""
    fields = _fields(path, warn)
    own = prefix or fields.get("prefix", "")
    whole = posixpath.normpath("/" + own.strip("/"))
    keys = [posixpath.normpath(f"{whole}/{key}").replace("//", "/") for key in fields["keys"]]
    return Resource(
        path=path,
        template=os.path.join(folder, "templates", fields["src"]),
        dest=fields["dest"],
        keys=tuple(keys),
        prefix=whole,
        mode=_mode(path, fields),
        uid=_uid(path, fields),
        gid=fields.get("gid"),
        check_cmd=fields.get("check_cmd", ""),
        reload_cmd=fields.get("reload_cmd", ""),
    )


def _fields(path: str, warn: Callable[[str], None]) -> dict[str, Any]:
    try:
        table = tomllib.loads(read_text(path)).get("template")
    except OSError as error:
        raise BadResource(f"{path}: {(error.strerror or str(error)).lower()}") from None
    except tomllib.TOMLDecodeError as error:
        raise BadResource(f"{path} is not TOML: {error}") from None
    if not isinstance(table, dict):
        raise BadResource(f"{path}: the table [template] is missing")
    fields = {name.lower(): value for name, value in table.items()}
    for name, value in fields.items():
        kind = KINDS.get(name)
        if kind is None:
            warn(f"{path}: {name} means nothing here; there are {', '.join(KINDS)}")
        elif type(value) is not kind:
            raise BadResource(f"{path}: {name} must be {_WANTED[kind]}, not {value!r}")
    for name in ("uid", "gid"):
        if not 0 <= fields.get(name, 0) < ID_END:
            raise BadResource(f"{path}: {name} must be a number from 0 to {ID_END - 1}")
    for name in REQUIRED:
        if not fields.get(name):
            raise BadResource(f"{path}: {name} is missing")
    if not all(isinstance(key, str) for key in fields.setdefault("keys", [])):
        raise BadResource(f"{path}: keys must be texts in quotes")
    return fields


_WANTED: Final = {str: "text in quotes", int: "a number", list: "a list"}


def _mode(path: str, fields: Mapping[str, Any]) -> int | None:
    text = fields.get("mode", "")
    if not text:
        return None
    try:
        mode = int(text.removeprefix("0o"), 8)
    except ValueError:
        mode = -1
    if not 0 <= mode <= 0o7777:
        raise BadResource(f'{path}: mode must be an octal number such as "0644", not {text!r}')
    return mode


def _uid(path: str, fields: Mapping[str, Any]) -> int | None:
    owner = fields.get("owner")
    if "uid" in fields or not owner:
        return fields.get("uid")
    try:
        return pwd.getpwnam(owner).pw_uid
    except KeyError:
        raise BadResource(f"{path}: there is no user {owner!r} on this machine") from None
