"""The client's connection settings, validated before any connection is made."""

from collections.abc import Iterable, Sequence
from os import PathLike, fsdecode

from petcd.base.go_text.numbers import is_digits
from petcd.base.go_text.strings import trim_space
from petcd.client.endpoint import AddressError, Endpoint, parse_endpoint, split_host_port
from petcd.client.errors import InvalidArgument, invalid
lazy from petcd.client.tls import ClientTls, TlsError

DEFAULT_ENDPOINT = "localhost:2379"
SRV = "srv://"
"""The endpoint prefix that selects DNS discovery. For the endpoint `srv://example.org`, the client
finds the members in the SRV records of `example.org`."""
File = str | PathLike[str]


class Tls:
    """TLS settings for a client. All files are in PEM format.

    Changed files are reloaded for the next connection, so certificates can be rotated without a
    restart.

    Args:
        ca: The CA certificates that verify the server. By default, the system's CAs are used.
        cert: The client certificate, for mutual TLS (mTLS).
        key: The private key of the client certificate.
        server_name: The name to verify in the server's certificate. By default, the endpoint's
            host.
        verify: Whether to verify the server's certificate. `False` is insecure; use it only in
            tests. `False` cannot be combined with `ca`.

    Example:
        ```python
        tls = petcd.Tls(ca="ca.pem", cert="client.pem", key="client-key.pem")
        client = petcd.Client("https://localhost:2379", tls=tls)
        ```
    """

    __slots__ = ("ca", "cert", "key", "server_name", "verify")

    def __init__(
        self,
        *,
        ca: File = "",
        cert: File = "",
        key: File = "",
        server_name: str = "",
        verify: bool = True,
    ) -> None:
        self.ca = _path("ca", ca)
        self.cert = _path("cert", cert)
        self.key = _path("key", key)
        self.server_name = server_name
        self.verify = verify

    def __repr__(self) -> str:
        values = {name: repr(getattr(self, name)) for name in self.__slots__}
        # A private key that was passed instead of its path must not reach a log.
        shown = (f"{name}={'...' if '-----' in text else text}" for name, text in values.items())
        return f"Tls({', '.join(shown)})"


def _path(name: str, file: File) -> str:
    if not isinstance(file, str | bytes | PathLike):
        raise invalid(f"tls: {name} must be a path, not {type(file).__name__}")
    return fsdecode(file)


def endpoints_of(given: str | Sequence[str], tls: Tls | None) -> list[Endpoint]:
    """Parse a comma-separated string or a sequence of endpoints. Raises InvalidArgument.

    Endpoints without a scheme use TLS if `tls` is given.
    """
    texts = _texts_of(given)
    try:
        endpoints = [endpoint_of(text, tls is not None) for text in texts]
    except InvalidArgument:
        if not any(_split_user_info(text)[1] for text in texts):
            raise
        # The malformed text may be part of a password, so the message must not quote it.
        form = "http://USER:PASSWORD@HOST:PORT, and percent-encode any comma in the password"
        raise invalid(f"an endpoint is malformed; use {form}") from None
    if len(endpoints) > 1 and any(endpoint.network == "srv" for endpoint in endpoints):
        raise invalid(f"an {SRV} endpoint cannot be combined with other endpoints")
    if not endpoints:
        raise invalid(f"no endpoint was given; the default is {DEFAULT_ENDPOINT!r}")
    return endpoints


def _texts_of(given: str | Sequence[str]) -> list[str]:
    if isinstance(given, str):
        return given.split(",")
    texts = list(given) if isinstance(given, Iterable) and not isinstance(given, bytes) else [given]
    for text in texts:
        if not isinstance(text, str):
            raise invalid(
                f"an endpoint must be a str, not {type(text).__name__}; "
                "use 'HOST:PORT', or a list such as ['HOST1:PORT', 'HOST2:PORT']"
            )
    return texts


def _split_user_info(text: str) -> tuple[str, str]:
    """Return an endpoint without its `USER:PASSWORD@` part, and that part without the `@`."""
    text = trim_space(text)
    if text.startswith(("unix:", "unixs:")):
        return text, ""
    scheme, separator, rest = text.partition("://") if "://" in text else ("", "", text)
    user_info, _, address = rest.rpartition("@")
    return scheme + separator + address, user_info


def url_credentials(given: str | Sequence[str]) -> tuple[str, str]:
    """Return the user and password in the endpoints' URLs, or "". Raises InvalidArgument."""
    found = {_split_user_info(text)[1] for text in _texts_of(given)} - {""}
    if not found:
        return "", ""
    if len(found) > 1:
        raise invalid("the endpoints contain different credentials; a client has only one user")
    from urllib.parse import unquote  # Imported lazily: rarely needed.

    user, _, password = found.pop().partition(":")
    return unquote(user), unquote(password)


def endpoint_of(text: str, with_tls: bool) -> Endpoint:
    """Parse one endpoint, and drop any credentials in it. Raises InvalidArgument.

    `with_tls` says whether an endpoint without a scheme uses TLS. For an `srv://` endpoint,
    `with_tls` says whether the endpoints discovered through DNS SRV records must use TLS.
    """
    text, _ = _split_user_info(text)
    if text.startswith(SRV):
        return Endpoint(text, "srv", text.removeprefix(SRV).strip("/"), with_tls)
    endpoint = parse_endpoint(text)
    if endpoint.network == "unix":
        return endpoint
    if "://" not in text:
        endpoint.tls = with_tls
    try:
        _, port = split_host_port(endpoint.address)
    except AddressError as error:
        raise invalid(f"endpoint {text!r}: {error}; use HOST:PORT") from None
    if not is_digits(port) or int(port) > 65535:
        raise invalid(f"endpoint {text!r}: {port!r} is not a valid port; use HOST:PORT")
    return endpoint


def client_tls(endpoints: Sequence[Endpoint], tls: Tls | None) -> ClientTls | None:
    """Load the TLS files, or return None if no endpoint can use TLS. Raises InvalidArgument."""
    if not any(endpoint.tls or endpoint.network == "srv" for endpoint in endpoints):
        return None
    files = tls or Tls()
    try:
        return ClientTls(
            "h2",
            ca_file=files.ca,
            cert_file=files.cert,
            key_file=files.key,
            verify=files.verify,
            server_name=files.server_name,
        )
    except TlsError as error:
        raise invalid(f"tls: {error}") from None
