"""Validates the arguments of a `petcd.Server` that is a production member.

The settings keep the defaults of the `etcd` command: no shorter timers, no weaker password hashes
and no in-memory data. The only addition is that each advertised URL defaults to its listen URL.
"""

import os
import re
from collections.abc import Mapping
from dataclasses import dataclass, field

from petcd.embedded.errors import ServerError
from petcd.embedded.options import Setting, as_flags, loaded, setting_text
from petcd.server.config.settings import ServerConfig

# Any of these settings makes a server a production member. A test server chooses their values.
PRODUCTION_SETTINGS = frozenset(
    (
        *("name", "listen_client_urls", "advertise_client_urls", "listen_peer_urls"),
        *("initial_advertise_peer_urls", "initial_cluster", "initial_cluster_state", "join"),
        *("config_file", "discovery", "discovery_srv", "discovery_endpoints"),
    )
)
# The arguments of a test server, and what a production member uses instead.
_INSTEAD = {
    "members": "run one petcd.Server for each member, with initial_cluster= or join=",
    "port": "use listen_client_urls=",
    "tls": "use cert_file= and key_file=, or auto_tls=True, with https URLs",
    "users": "set initial_root_password_file=, or create the users with client.users",
}
_ADVERTISED = {
    "listen_client_urls": "advertise_client_urls",
    "listen_peer_urls": "initial_advertise_peer_urls",
}
_WILDCARD = re.compile(r"https?://(0\.0\.0\.0|\[::\]|):\d")


@dataclass(frozen=True, slots=True)
class ProductionOptions:
    """The validated arguments of a production member.

    Attributes:
        arguments: The settings as `etcd` command-line flags.
        directory: The directory to which relative paths in the settings refer.
        process: Whether the member runs in a child process.
        start_timeout_s: How long the first start may take, or None for no limit.
    """

    config: ServerConfig = field(repr=False)
    arguments: tuple[str, ...] = field(repr=False)
    directory: str
    process: bool
    start_timeout_s: float | None


def production_options(
    *,
    data_dir: str | os.PathLike[str] | None,
    process: bool,
    start_timeout_s: float | None,
    test_arguments: Mapping[str, bool],
    settings: Mapping[str, Setting],
) -> ProductionOptions:
    """Validate the arguments of a production member. Raises ServerError.

    `test_arguments` says, for each argument of a test server, whether the caller has set it.
    """
    for name in (name for name, is_given in test_arguments.items() if is_given):
        raise ServerError(f"{name} cannot be set for a production member: {_INSTEAD[name]}")
    if start_timeout_s is not None and not start_timeout_s > 0:
        raise ServerError(f"start_timeout must be positive or None, got {start_timeout_s}")
    if "config_file" in settings:
        others = sorted(settings.keys() - {"config_file", "take_over"})
        for name in others + ["data_dir"] * (data_dir is not None):
            raise ServerError(f"{name} cannot be set together with config_file: set it in the file")
    elif data_dir is None or not os.fspath(data_dir):
        raise ServerError(
            "a production member needs data_dir=, because a member that loses its data in a "
            "restart can lose acknowledged writes. For a test server, use members= and port="
        )
    else:
        settings = {**settings, **_default_advertised(settings), "data_dir": data_dir}
    arguments = as_flags(settings)
    config = loaded(arguments)
    _check(config)
    return ProductionOptions(config, tuple(arguments), os.getcwd(), process, start_timeout_s)


def _default_advertised(settings: Mapping[str, Setting]) -> dict[str, Setting]:
    """Return the advertised URLs that the caller omitted. Raises ServerError."""
    found: dict[str, Setting] = {}
    for listen, advertise in _ADVERTISED.items():
        if listen not in settings or advertise in settings:
            continue
        found[advertise] = urls = setting_text(listen, settings[listen])
        for url in urls.split(","):
            if _WILDCARD.match(url.strip()):
                raise ServerError(
                    f"{advertise} is required, because other hosts cannot connect to {url}: "
                    "set it to a URL with this host's address"
                )
    return found


def _check(config: ServerConfig) -> None:
    """Reject the settings that a supervised member cannot honor. Raises ServerError."""
    if config.proxy.mode != "off":
        raise ServerError("proxy cannot be set for a production member: run `etcd --proxy`")
    if config.bootstrap_only:
        raise ServerError("bootstrap_only cannot be set for a server: run `etcd --bootstrap-only`")
    if config.force_new_cluster:
        raise ServerError(
            "force_new_cluster cannot be set for a production member: run `petcd recover` on the "
            "data directory"
        )
    for url in (*config.advertise_client_urls, *config.initial_advertise_peer_urls):
        if url.endswith(":0"):
            raise ServerError(f"a production member cannot advertise {url}: use a fixed port")
