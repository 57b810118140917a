"""Converts the client's arguments as protobuf and grpcio do, or rejects an argument by name.

Where protobuf rejects `None` or another false value, the value counts as omitted here.
"""

import logging
import operator
import re
from collections.abc import Iterable, Mapping
from ipaddress import ip_address
from os import PathLike
from typing import Any, NamedTuple

LOGGER = logging.getLogger("petcd.compat.etcd3")
_RESOLVERS = ("dns:///", "ipv4:", "ipv6:")
"""The prefixes with which a gRPC target selects its name resolver."""
_QUERY = r"[\w.~!$&'(),*;+=:@/?%-]"
PROXY_URL = re.compile(
    r"(?ai)http://((?P<login>[^/?#]*)@)?(?P<address>[^/?#]+)"
    rf"(?P<path>(/[^?#]*)?(\?{_QUERY}+)?(#{_QUERY}*)?)"
)
"""The values of the option `http_proxy` that grpcio uses. It ignores any other value."""


def to_int(name: str, value: Any) -> int:
    """Return the argument `name` as an integer. Raises TypeError."""
    try:
        return operator.index(value or 0)
    except TypeError:
        raise TypeError(f"{name} must be an int, not {type(value).__name__}") from None


def to_bool(name: str, value: Any) -> bool:
    """Return the argument `name` as a boolean. Raises TypeError, for example for `"false"`."""
    if value and not hasattr(value, "__index__"):
        raise TypeError(f"{name} must be a bool, not {type(value).__name__}")
    return bool(value)


def to_lease_id(lease: Any) -> int:
    """Return the ID of a lease, a number or a numeric text, or 0 for None.

    Raises TypeError for any other object, which python-etcd3 would take for no lease.
    """
    if hasattr(lease, "id"):
        return to_int("lease.id", lease.id)
    try:
        return 0 if lease is None else int(lease)
    except (TypeError, ValueError) as error:
        raise type(error)(f"lease must be a Lease or a lease ID, not {lease!r}") from None


def to_urls(name: str, urls: Iterable[str | bytes] | None) -> list[str]:
    """Return the argument `name` as a list of texts. Raises TypeError."""
    texts = [url.decode() if isinstance(url, bytes) else url for url in urls or ()]
    if not all(isinstance(text, str) for text in texts):
        raise TypeError(f"{name} must be a list of URLs")
    return texts


def endpoint_of(host: object, port: int | str) -> str:
    """Return the endpoints for the gRPC target `host:port`. Raises TypeError."""
    if host is None or isinstance(host, bytes | int | list | tuple):
        raise TypeError(f"host must be a str, not {type(host).__name__}")
    host = f"{host}"
    if resolver := next(filter(host.startswith, _RESOLVERS), ""):
        return f"{host.removeprefix(resolver)}:{port}"
    is_bare_ipv6 = host.count(":") > 1 and not host.startswith(("[", "unix:"))
    return f"[{host}]:{port}" if is_bare_ipv6 else f"{host}:{port}"


def host_of(address: str) -> str:
    """Return an address without its optional port and IPv6 brackets."""
    if address.startswith("["):
        return address[1:].partition("]")[0]
    return address.partition(":")[0] if address.count(":") == 1 else address


def check_optional(paths: Mapping[str, object], others: Mapping[str, object]) -> None:
    """Raise ValueError for a protective argument that is neither None nor a usable value."""
    for name, value in {**paths, **others}.items():
        if value is not None and not (value.strip() if isinstance(value, str) else value):
            raise ValueError(f"{name} is blank; give it a value, or pass None")
        if name in paths and not (value is None or isinstance(value, str | bytes | PathLike)):
            raise ValueError(f"{name} must be a path, not {type(value).__name__}")
        if name in paths and "-----BEGIN" in str(value):
            raise ValueError(f"{name} must be the path of a PEM file, not its content")


class ChannelOptions(NamedTuple):
    """The `grpc_options` that have an effect, without their prefix. A negative size is no limit."""

    max_send_message_length: int = -1
    max_receive_message_length: int = -1
    keepalive_time_ms: int = 10_000
    keepalive_timeout_ms: int = 20_000
    ssl_target_name_override: str = ""
    default_authority: str = ""
    primary_user_agent: str = ""
    secondary_user_agent: str = ""
    enable_http_proxy: int = 1
    http_proxy: str = ""
    address_http_proxy: str = ""
    address_http_proxy_enabled_addresses: str = ""
    http_connect_server: str = ""
    http_connect_headers: str = ""

    @property
    def server_name(self) -> str:
        """The host that the server's certificate must be valid for, or "" for the endpoint's."""
        return host_of(self.ssl_target_name_override or self.default_authority)


def channel_options(grpc_options: Any) -> ChannelOptions:
    """Read the pairs of `grpc_options`, and log a warning for each pair that has no effect.

    Such a pair is not an error, because grpcio also ignores unknown options and wrong types.
    """
    given: dict[Any, Any] = {}
    try:
        for pair in grpc_options.items() if hasattr(grpc_options, "items") else grpc_options or ():
            name, value = map(_decoded, pair)
            given.setdefault(name, value)  # As in grpcio, the first value counts.
    except (TypeError, ValueError) as error:
        kind = TypeError if isinstance(error, TypeError) else ValueError
        raise kind("grpc_options must be a list of (name, value) pairs") from None
    known = {f"grpc.{name}": type(value) for name, value in ChannelOptions()._asdict().items()}
    used = {}
    for name, value in given.items():
        if why := _reason_to_ignore(name, given, known.get(name)):
            LOGGER.warning("grpc_options: ignoring %s: %s", name, why)
        else:
            used[name.removeprefix("grpc.")] = value
    return ChannelOptions(**used)


def _decoded(value: object) -> object:
    return value.decode(errors="surrogateescape") if isinstance(value, bytes) else value


def _reason_to_ignore(name: str, given: Mapping[str, Any], expected: type | None) -> str:
    if expected is None:
        return "it is not supported"
    if not isinstance(given[name], expected):
        return f"its value must be of type {expected.__name__}"
    value, why = given[name], ""
    match name.removeprefix("grpc."):
        case "http_proxy" if value and not PROXY_URL.fullmatch(value):
            why = "its value must be an http:// URL"
        case "address_http_proxy" if value and not _is_ip_and_port(value):
            why = "its value must be an IP address with a port"
        case "address_http_proxy" if value and not given.get(f"{name}_enabled_addresses"):
            why = f"it requires {name}_enabled_addresses"
        # grpcio 1.86 outlasts a shorter timeout, so applications do not expect one to apply.
        case "keepalive_timeout_ms" if value < (least := ChannelOptions().keepalive_timeout_ms):
            why = f"its value must be at least {least}"
        case "max_send_message_length" | "max_receive_message_length":
            why = "grpc.minimal_stack disables it" if given.get("grpc.minimal_stack") else ""
        case "http_proxy" | "http_connect_headers":
            pass
        # The other texts become headers, and servers reject a header with a control character.
        case _ if isinstance(value, str) and not value.isprintable():
            why = "its value must contain only printable characters"
    return why


def _is_ip_and_port(address: str) -> bool:
    host, _, port = address.rpartition(":")
    try:
        is_ipv6 = ip_address(host_of(address)).version == 6
        return is_ipv6 == host.startswith("[") and 0 <= int(port) < 1 << 16
    except ValueError:
        return False
