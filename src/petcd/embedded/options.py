"""Validates the arguments of a test server, and converts settings to etcd flags."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from os import PathLike, fspath

from petcd.embedded.errors import ServerError
from petcd.server.config.flag_texts import ConfigError
from petcd.server.config.overload_flags import LIMIT_FLAGS
from petcd.server.config.settings import ServerConfig, load_config

Setting = str | int | float | bool | PathLike[str] | Sequence[str] | Mapping[str, str | int]

# A 200 ms election timeout keeps tests fast. Spurious elections are unlikely, because the members
# have no network latency and share one event loop, so any stall affects all of them equally.
_CLUSTER = {"heartbeat_interval": 20, "election_timeout": 200}
# bcrypt's minimum cost. Test passwords need no protection against brute force.
_ALL = {"bcrypt_cost": 4}
# The etcd flags that a test server rejects. Each flag maps to the `petcd.Server` argument to use
# instead, or to "" if there is no such argument.
_REJECTED = {
    "auto_tls": "tls",
    "initial_root_password_file": "users",
    "proxy": "",
    "force_new_cluster": "",
    "bootstrap_only": "",
}


@dataclass(frozen=True, slots=True)
class Options:
    """The validated arguments of `petcd.Server`.

    An empty `data_dir` means that the data is kept in memory. `config` is shared by all members.
    """

    members: int
    port: int
    data_dir: str
    tls: bool
    users: Mapping[str, str] = field(repr=False)
    config: ServerConfig = field(repr=False)
    arguments: Sequence[str] = field(repr=False)
    """The settings as `etcd` command-line flags."""

    @property
    def root(self) -> tuple[str, str]:
        """The root user's name and password, or empty strings if authentication is disabled."""
        return ("root", self.users["root"]) if self.users else ("", "")


def options(
    *,
    members: int,
    port: int,
    data_dir: str | PathLike[str] | None,
    tls: bool,
    users: Mapping[str, str] | None,
    settings: Mapping[str, Setting],
) -> Options:
    """Validate the arguments of `petcd.Server`. Raises ServerError."""
    if members < 1:
        raise ServerError(f"members must be at least 1, got {members}")
    if not 0 <= port <= 65535:
        raise ServerError(f"port {port} is invalid: use 1 to 65535, or 0 for a free port")
    if not isinstance(tls, bool):
        raise ServerError(f"tls must be True or False, not {type(tls).__name__}")
    if users is not None:
        _check_users(users)
    for name in settings.keys() & _REJECTED.keys():
        instead = f": use {_REJECTED[name]}=" if _REJECTED[name] else ""
        raise ServerError(f"{name} cannot be set for an embedded server{instead}")
    arguments = as_flags({**_ALL, **(_CLUSTER if members > 1 else {}), **settings})
    return Options(
        members=members,
        port=port,
        data_dir="" if data_dir is None else fspath(data_dir),
        tls=tls,
        users=dict(users or {}),
        config=loaded(arguments),
        arguments=arguments,
    )


def _check_users(users: object) -> None:
    if not isinstance(users, Mapping):
        raise ServerError(f"users must map names to passwords, not be a {type(users).__name__}")
    if "root" not in users:
        raise ServerError("users must include 'root', which authentication requires")
    for text in (*users, *users.values()):
        if not isinstance(text, str) or not text.strip():
            raise ServerError("users has a name or password that is blank or is not a str")


def loaded(arguments: Sequence[str]) -> ServerConfig:
    """Parse `etcd` flags, ignoring the `ETCD_*` environment variables. Raises ServerError."""
    try:
        return load_config(arguments, {})
    except ConfigError as error:
        raise ServerError(str(error)) from None


def as_flags(settings: Mapping[str, Setting]) -> list[str]:
    """Convert keyword arguments to `etcd` flags. Raises ServerError.

    An empty dict of limits means no limits, whereas a blank flag would be a mistake.
    """
    return [
        f"--{name.replace('_', '-')}={setting_text(name, value)}"
        for name, value in settings.items()
        if not (name.replace("_", "-") in LIMIT_FLAGS and value in ({}, [], ()))
    ]


def setting_text(name: str, value: Setting) -> str:
    """Return the flag value for the keyword argument `name`. Raises ServerError."""
    if isinstance(value, bool):
        return str(value).lower()
    if isinstance(value, str | int | float):
        return str(value)
    if isinstance(value, PathLike):
        return fspath(value)
    if isinstance(value, Mapping):
        return ",".join(f"{key}={each}" for key, each in value.items())
    if isinstance(value, Iterable) and not isinstance(value, bytes):
        return ",".join(setting_text(name, each) for each in value)
    raise ServerError(
        f"{name} cannot be of type {type(value).__name__}: use a string, number, boolean, path, "
        "list or dict, or omit the setting"
    )
