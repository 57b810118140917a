"""The flags for cluster discovery, by which the initial members of a cluster find each other.

The `flag_table` module includes these flags and explains the fields of each declaration.
"""

from petcd.base.guards import LENIENT, LENIENT_SECRET
from petcd.server.config.flag import Flag, Kind, Support

_TEXT = Kind.TEXT
_CONFIG = "discovery-config"
_CLIENT = (_CONFIG, "client")
_SECURE = (*_CLIENT, "secure")

DISCOVERY = (
    Flag(
        "discovery",
        _TEXT,
        "",
        "URL of the v2 discovery service through which the initial members find each other.",
        guard=None,
    ),
    Flag(
        "discovery-fallback",
        _TEXT,
        "proxy",
        "What to do if discovery finds the cluster already full: run as a 'proxy', or 'exit'.",
        note="applies to --discovery and --discovery-endpoints",
        guard=None,
    ),
    Flag(
        "discovery-proxy",
        _TEXT,
        "",
        "HTTP proxy for reaching an http:// --discovery URL.",
        guard=None,
    ),
    Flag(
        "discovery-srv",
        _TEXT,
        "",
        "DNS domain whose SRV records list the initial members.",
        guard=None,
    ),
    Flag(
        "discovery-srv-name",
        _TEXT,
        "",
        "Suffix of the SRV service names that --discovery-srv looks up.",
        guard=None,
    ),
    Flag(
        "discovery-token",
        _TEXT,
        "",
        "Token that identifies this cluster in the v3 discovery service.",
        yaml=(_CONFIG, "token"),
        guard=None,
    ),
    Flag(
        "discovery-endpoints",
        Kind.LIST,
        "",
        "Comma-separated endpoints of the v3 discovery service through which the initial members "
        "find each other.",
        yaml=(*_CLIENT, "endpoints"),
        guard=None,
    ),
    Flag(
        "discovery-dial-timeout",
        Kind.DURATION,
        "2s",
        "Timeout for connecting to the v3 discovery service.",
        yaml=(*_CLIENT, "dial-timeout"),
        guard=None,
    ),
    Flag(
        "discovery-request-timeout",
        Kind.DURATION,
        "5s",
        "Timeout of a request to the v3 discovery service.",
        yaml=(*_CLIENT, "request-timeout"),
        guard=None,
    ),
    Flag(
        "discovery-keepalive-time",
        Kind.DURATION,
        "2s",
        "Interval between keepalive pings to the v3 discovery service.",
        Support.NO_EFFECT,
        "petcd always pings after 10 s without traffic",
        (*_CLIENT, "keepalive-time"),
        guard=None,
    ),
    Flag(
        "discovery-keepalive-timeout",
        Kind.DURATION,
        "6s",
        "Timeout of a keepalive ping to the v3 discovery service.",
        Support.NO_EFFECT,
        "petcd always uses a timeout of 10 s",
        (*_CLIENT, "keepalive-timeout"),
        guard=None,
    ),
    Flag(
        "discovery-insecure-transport",
        Kind.BOOL,
        "true",
        "Connect to the v3 discovery service without TLS.",
        note="TLS is still used for https:// endpoints, or if another discovery TLS flag is set",
        yaml=(*_SECURE, "insecure-transport"),
        guard=LENIENT,
    ),
    *(
        Flag(f"discovery-{name}", _TEXT, "", text, yaml=(*_SECURE, name), guard=LENIENT)
        for name, text in (
            ("cert", "Path to the client certificate for the v3 discovery service."),
            ("key", "Path to the private key for --discovery-cert."),
            ("cacert", "Path to the CA certificates for verifying the v3 discovery service."),
        )
    ),
    Flag(
        "discovery-insecure-skip-tls-verify",
        Kind.BOOL,
        "false",
        "Do not verify the TLS certificate of the v3 discovery service.",
        yaml=(*_SECURE, "insecure-skip-tls-verify"),
        guard=LENIENT,
    ),
    *(
        Flag(
            f"discovery-{name}",
            _TEXT,
            "",
            f"{what} for the v3 discovery service.",
            yaml=(*_CLIENT, "auth", key),
            guard=LENIENT_SECRET,
        )
        for name, key, what in (
            ("user", "username", "User name, or USER:PASSWORD,"),
            ("password", "password", "Password"),
        )
    ),
)
