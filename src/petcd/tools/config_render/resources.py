"""Reads template resources: one `conf.d/*.toml` file for each generated file.

```
[template]
src = "nginx.conf.tmpl"          relative to templates/
dest = "/etc/nginx/nginx.conf"
keys = ["/nginx"]                these keys and all keys under them
```
"""

import grp
import os
import posixpath
import pwd
import tomllib
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any, Final

from petcd.base.saved_text import UnreadableText, decode
from petcd.tools.config_render.output_formats import FORMATS
from petcd.tools.config_render.sorted_keys import SortedKeys

TYPES: Final[Mapping[str, type]] = {
    "src": str,
    "dest": str,
    "keys": list,
    "prefix": str,
    "mode": str,
    "owner": str,
    "group": str,
    "uid": int,
    "gid": int,
    "check_cmd": str,
    "reload_cmd": str,
    "output_format": str,
}
TIMING_FIELDS: Final = (
    "check_cmd_timeout",
    "debounce",
    "min_reload_interval",
    "reload_cmd_timeout",
)
"""These fields of confd change no file, and are ignored with a warning. Other fields are errors."""
REQUIRED: Final = ("src", "dest")
ID_MAX: Final = (1 << 32) - 2
"""The highest user or group ID. `chown` treats ID_MAX + 1 as "do not change"."""
ID_UNSET: Final = -1
"""confd treats this `uid` or `gid` as not set."""
_TYPE_NAMES: Final = {
    str: "a quoted string",
    int: "an integer without quotes",
    bool: "true or false without quotes",
    list: "a list in square brackets",
}


class BadResource(Exception):
    """A configuration file, template or destination is unusable. The message names the file."""


@dataclass(frozen=True, slots=True)
class Resource:
    """One parsed resource file.

    `keys` has one tuple for each configured key. The tuple lists the full names, including
    `prefix`, under which the key is looked up in the store: with a leading slash, and possibly also
    without one. `mode`, `uid` and `gid` are None if the resource does not set them, in which case
    an existing destination file keeps its mode, owner or group.
    """

    path: str
    templates: str
    template: str
    dest: str
    keys: tuple[tuple[str, ...], ...]
    prefix: str
    mode: int | None = None
    uid: int | None = None
    gid: int | None = None
    check_cmd: str = ""
    reload_cmd: str = ""
    output_format: str = ""
    has_two_prefixes: bool = False

    def reads(self, key: str) -> bool:
        """Return whether the template can read the stored key `key`."""
        return any(is_below(key, root) for spellings in self.keys for root in spellings)

    def visible(self, stored: SortedKeys) -> dict[str, str]:
        """Select this resource's keys from `stored`, under the names that its template uses.

        The template's name for a key is the stored key with the resource's prefix removed, and it
        starts with a slash. A key that is stored without a leading slash is visible under two
        names, such as `/a` and `a`. If the store has both `/a` and `a`, the name `/a` refers to the
        key `/a`.
        """
        start = len(self.prefix.rstrip("/"))
        absolute, relative = {}, {}
        roots = [root for spellings in self.keys for root in spellings]
        keys = {root for root in roots if root in stored.values}
        keys.update(*(stored.starting_with(root.rstrip("/") + "/") for root in roots))
        for key in sorted(keys):
            value = stored.values[key]
            if key.startswith("/"):
                absolute[_cleaned(key[start:])] = value
            else:
                name = _cleaned(f"/{key}"[start:])
                relative[name] = relative[name[1:] or name] = value
        return relative | absolute


def is_below(key: str, root: str) -> bool:
    """Return whether `key` is `root` or starts with `root` and a slash."""
    return key == root or key.startswith(root.rstrip("/") + "/")


def _cleaned(path: str) -> str:
    return posixpath.normpath("/" + path.lstrip("/"))


def _spellings(prefix: str, key: str) -> tuple[str, ...]:
    """Return the names under which a configured key is looked up in the store.

    confd always adds a leading slash, so the first name has one. v3 keys need not start with a
    slash (`petcd register` writes `services/...`). If the key is configured without a leading
    slash, the result therefore has a second name without the slash.
    """
    absolute = _cleaned(f"{prefix}/{key}")
    if (prefix or key).startswith("/") or absolute == "/":
        return (absolute,)
    return absolute, absolute[1:]


# -- files -----------------------------------------------------------------------------------------


def read_text(path: str, *, newline: str | None = None) -> str:
    """Read a UTF-8 file. `newline` is as in `open`. Raises OSError and BadResource."""
    try:
        with open(path, "rb") as file:
            return decode(file.read(), newline=newline)
    except UnreadableText as error:
        raise BadResource(f"{path}: {error}") from None


def read_toml(path: str) -> dict[str, Any]:
    """Parse a TOML file. Raises BadResource."""
    try:
        text = read_text(path)
    except OSError as error:
        raise BadResource(f"{path}: {(error.strerror or str(error)).lower()}") from None
    try:
        return tomllib.loads(text)
    except (ValueError, RecursionError) as error:
        raise BadResource(f"{path} is not valid TOML: {error}") from None


def lowercased(path: str, table: Mapping[str, Any]) -> dict[str, Any]:
    """Return a copy of a TOML table with its setting names in lower case, because confd matches
    these names case-insensitively. Raises BadResource."""
    found: dict[str, Any] = {}
    for name, value in table.items():
        if name.lower() in found:
            raise BadResource(f"{path}: {name.lower()} is set twice; remove one of the two")
        found[name.lower()] = value
    return found


def check_type(path: str, name: str, value: object, wanted: type) -> None:
    """Raise BadResource if a setting has the wrong type or contains a NUL character."""
    if type(value) is not wanted:
        found = "" if name == "password" else f", not {value!r}"
        raise BadResource(f"{path}: {name} must be {_TYPE_NAMES[wanted]}{found}")
    if isinstance(value, str) and "\0" in value:
        raise BadResource(f"{path}: {name} must not contain a NUL character")


# -- resources -------------------------------------------------------------------------------------


def resources(
    confdir: str, prefix: str, warn: Callable[[str], None], *, joins: bool = False
) -> list[Resource]:
    """Read all resources under `confdir`/conf.d, sorted by path. Raises BadResource.

    A non-empty `prefix` replaces the prefix of each resource or, with `joins`, precedes it.
    """
    top = os.path.join(confdir, "conf.d")
    if not os.path.isdir(top):
        raise BadResource(f"{top}: no such directory; set --confdir to the parent of conf.d")
    paths = [
        os.path.join(where, name)
        for where, _, names in os.walk(top)
        for name in names
        if name.endswith(".toml")
    ]
    if not paths:
        raise BadResource(f"{top} contains no .toml files")
    return [_resource(path, _fields(path, warn), confdir, prefix, joins) for path in sorted(paths)]


def _resource(
    path: str, fields: Mapping[str, Any], confdir: str, prefix: str, joins: bool
) -> Resource:
    own = fields.get("prefix", "")
    has_two_prefixes = joins and bool(prefix.strip("/") and own.strip("/"))
    prefix = f"{prefix}/{own}" if joins and prefix else prefix or own
    uid, gid = (fields.get(name, ID_UNSET) for name in ("uid", "gid"))
    return Resource(
        path=path,
        templates=os.path.join(confdir, "templates"),
        template=os.path.join(confdir, "templates", fields["src"]),
        dest=fields["dest"],
        keys=tuple(_spellings(prefix, key) for key in fields["keys"]),
        prefix=_cleaned(prefix),
        mode=_mode(path, fields),
        uid=_account_id(path, fields, "owner") if uid == ID_UNSET else uid,
        gid=_account_id(path, fields, "group") if gid == ID_UNSET else gid,
        check_cmd=fields.get("check_cmd", ""),
        reload_cmd=fields.get("reload_cmd", ""),
        output_format=fields.get("output_format", ""),
        has_two_prefixes=has_two_prefixes,
    )


def _fields(path: str, warn: Callable[[str], None]) -> dict[str, Any]:
    document = lowercased(path, read_toml(path))
    table = document.pop("template", None)
    if not isinstance(table, dict):
        raise BadResource(f"{path}: the table [template] is missing")
    if "backend" in document:
        raise BadResource(f"{path}: [backend] is not supported; run one command for each cluster")
    for name in document:
        raise BadResource(f"{path}: {name} is outside the table [template]; move or remove it")
    fields = lowercased(path, table)
    for name, value in fields.items():
        if name in TYPES:
            check_type(path, name, value, TYPES[name])
        elif name in TIMING_FIELDS:
            warn(f"{path}: ignoring {name}")
        else:
            raise BadResource(f"{path}: unknown field {name}; the fields are {', '.join(TYPES)}")
    if fields.get("output_format", "") not in ("", *FORMATS):
        raise BadResource(f"{path}: output_format must be one of {', '.join(FORMATS)}")
    for name in ("uid", "gid"):
        if not ID_UNSET <= fields.get(name, 0) <= ID_MAX:
            raise BadResource(f"{path}: {name} must be a number from 0 to {ID_MAX}")
    for name in REQUIRED:
        if not fields.get(name):
            raise BadResource(f"{path}: {name} is missing")
    if not all(isinstance(key, str) for key in fields.setdefault("keys", [])):
        raise BadResource(f"{path}: keys must be quoted strings")
    return fields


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


def _account_id(path: str, fields: Mapping[str, Any], field: str) -> int | None:
    """Return the ID of the resource's `owner` or `group`, or None if that field is unset."""
    if not (name := fields.get(field)):
        return None
    try:
        return pwd.getpwnam(name).pw_uid if field == "owner" else grp.getgrnam(name).gr_gid
    except KeyError:
        raise BadResource(f"{path}: the {field} {name!r} does not exist on this machine") from None
