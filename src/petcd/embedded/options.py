"""Validates the arguments of `petcd.Server` and converts them to etcd flags."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from os import PathLike, fspath

from petcd.embedded.errors import ServerError
from petcd.server.config.flag_texts import ConfigError
from petcd.server.config.settings import ServerConfig, load_config

Setting = str | int | float | bool | Sequence[str]

# A 200 ms election timeout keeps tests fast. Spurious elections are unlikely, because the members
# have no network latency and share one event loop, so any stall affects all of them equally.
_CLUSTER = {"heartbeat_interval": 20, "election_timeout": 200}
# bcrypt's minimum cost. Test passwords need no protection against brute force.
_ALL = {"bcrypt_cost": 4}
# The etcd flags that callers cannot set because the embedded server chooses them. Each flag maps to
# the `petcd.Server` argument to use instead, or to "" if there is no such argument.
_CHOSEN = {
    "name": "members",
    "listen_client_urls": "port",
    "advertise_client_urls": "port",
    "listen_peer_urls": "members",
    "initial_advertise_peer_urls": "members",
    "initial_cluster": "members",
    "initial_cluster_state": "members",
    "auto_tls": "tls",
    "proxy": "",
    "config_file": "",
    "discovery": "",
    "discovery_srv": "",
    "discovery_endpoints": "",
    "force_new_cluster": "",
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
    users: Mapping[str, str]
    config: ServerConfig
    arguments: Sequence[str]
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
    if users and "root" not in users:
        raise ServerError("users must include 'root', which authentication requires")
    arguments = _arguments({**_ALL, **(_CLUSTER if members > 1 else {}), **settings})
    try:
        config = load_config(arguments, {})
    except ConfigError as error:
        raise ServerError(str(error)) from None
    return Options(
        members=members,
        port=port,
        data_dir="" if data_dir is None else fspath(data_dir),
        tls=tls,
        users=dict(users or {}),
        config=config,
        arguments=arguments,
    )


def _arguments(settings: Mapping[str, Setting]) -> list[str]:
    arguments = []
    for name, value in settings.items():
        if name in _CHOSEN:
            instead = f": use {_CHOSEN[name]}=" if _CHOSEN[name] else ""
            raise ServerError(f"{name} cannot be set for an embedded server{instead}")
        arguments.append(f"--{name.replace('_', '-')}={_text(value)}")
    return arguments


def _text(value: Setting) -> str:
    if isinstance(value, bool):
        return str(value).lower()
    return str(value) if isinstance(value, str | int | float) else ",".join(value)
