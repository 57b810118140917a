"""Parses endpoints in the forms that etcd accepts.

| Text | Network | Address |
| --- | --- | --- |
| `127.0.0.1:2379`, `localhost:2379`, `[::1]:2379` | tcp | unchanged |
| `http://h:p`, `https://h:p/...` | tcp (TLS for https) | `h:p` |
| `unix:/path`, `unix:///path`, `unixs://path` | unix (TLS for unixs) | the path |
| any other scheme | tcp | the whole text, which then fails to dial |

An invalid address is reported only when it is dialed, so that a client still works if one of its
endpoints is valid. Source: etcd's endpoint translation and the error messages of Go's `net`.
"""

from petcd.base.go_text.strings import trim_space


class Endpoint:
    """A parsed endpoint. `address` is what to dial, and `authority` is the HTTP/2 `:authority`."""

    __slots__ = ("address", "authority", "network", "text", "tls")

    def __init__(self, text: str, network: str, address: str, tls: bool) -> None:
        self.text = text
        self.network = network
        self.address = address
        self.tls = tls
        self.authority = "localhost" if network == "unix" else address

    def __repr__(self) -> str:
        return f"Endpoint({self.text!r})"


class AddressError(Exception):
    """An address cannot be dialed. The message matches Go's."""


def parse_endpoint(text: str) -> Endpoint:
    """Parse an endpoint. This never fails: an invalid address is reported when it is dialed."""
    text = trim_space(text)
    for prefix in ("unixs:", "unix:"):
        if text.startswith(prefix):
            path = text[len(prefix) :].removeprefix("//")
            return Endpoint(text, "unix", path, prefix == "unixs:")
    scheme, found, rest = text.partition("://")
    if found and scheme in ("http", "https"):
        address = rest.partition("/")[0].rpartition("@")[2]
        return Endpoint(text, "tcp", address, scheme == "https")
    return Endpoint(text, "tcp", text, False)


def target_authority(text: str) -> str:
    """Return the endpoint without its scheme, as the Go client prints it in log lines."""
    head, found, rest = text.partition("://")
    if found:
        return rest
    for prefix in ("unixs:", "unix:"):
        if text.startswith(prefix):
            return text[len(prefix) :]
    return head


def split_host_port(address: str) -> tuple[str, str]:
    """Split an address into its host, without IPv6 brackets, and its port.

    Raises AddressError for a malformed address, with the message of Go's `net.SplitHostPort`.
    """
    if not address:
        raise AddressError("missing address")
    host, colon, port = address.rpartition(":")
    if not colon:
        raise AddressError(f"address {address}: missing port in address")
    if host.startswith("["):
        inner, bracket, rest = host[1:].partition("]")
        if not bracket:
            raise AddressError(f"address {address}: missing ']' in address")
        if rest:
            raise AddressError(f"address {address}: missing port in address")
        return inner, port
    if ":" in host:
        raise AddressError(f"address {address}: too many colons in address")
    return host, port
