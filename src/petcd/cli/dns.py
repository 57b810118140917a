"""`petcd dns`: the flags and messages of the DNS server in `petcd.tools.dns_server`."""

import os
lazy import resource
lazy from contextlib import suppress
lazy from functools import partial

lazy import dns.name

from petcd.base.go_text.numbers import is_digits
from petcd.base.go_text.units import SECOND
from petcd.base.terminal_text import escaped
from petcd.cli.ctl.console import Console
from petcd.cli.ctl.exits import BAD_ARGUMENTS, ERROR, CommandError
from petcd.cli.ctl.session import Session
from petcd.cli.framework.commands import Command
from petcd.cli.framework.flags import DURATION, STRING, STRINGS, Flag
from petcd.cli.recipes.cluster import open_client, seconds
from petcd.client.endpoint import AddressError, split_host_port
from petcd.client.errors import ClientError, PermissionDenied
lazy from petcd.cli.serving import serve
lazy from petcd.server.config.flag_texts import ConfigError
lazy from petcd.server.process.file_descriptors import connections_max
lazy from petcd.tools.dns_server.mirror import Source
lazy from petcd.tools.dns_server.records import BadRecord, of_service, of_skydns
lazy from petcd.tools.dns_server.service import NameServer
lazy from petcd.tools.dns_server.zones import domain_of, zones_of

DESCRIPTORS_RESERVED = 50
"""The file descriptors for the event loop, the listeners and the connections to the cluster."""
TTL_S_MAX = 2**31 - 1
"""The largest DNS TTL (RFC 2181)."""
SKYDNS_NEGATIVE_TTL_S = 30
"""How long resolvers may cache a "no such record" response for a SkyDNS zone. CoreDNS uses this TTL
too."""


def run(session: Session) -> None:
    flags = session.flags
    if session.args:
        raise CommandError(BAD_ARGUMENTS, "dns takes no arguments, only flags")
    address, ttl_s = _address(flags.string("listen-addr")), seconds(session, "ttl")
    if ttl_s > TTL_S_MAX:
        raise CommandError(BAD_ARGUMENTS, f"--ttl must be at most {TTL_S_MAX}s")
    if flags.integer("stale") < 0:
        raise CommandError(BAD_ARGUMENTS, "--stale must not be negative")
    prefix, path = flags.string("prefix"), flags.string("skydns-path").rstrip("/") + "/"
    zones: dict[dns.name.Name, int] = {}
    sources, domain = [], dns.name.empty
    names = [text.strip() for text in flags.strings("skydns-zones") if text.strip()]
    try:
        for text in names:
            zones |= dict.fromkeys(zones_of(text), SKYDNS_NEGATIVE_TTL_S)
        if zones:
            sources.append(Source(path, partial(of_skydns, path)))
        if flags.string("domain"):
            domain = domain_of(flags.string("domain"))
            names.insert(0, flags.string("domain"))
            zones = {domain: ttl_s, **zones}
            sources.insert(0, Source(prefix, partial(of_service, prefix, domain, ttl_s)))
    except BadRecord as error:
        raise CommandError(BAD_ARGUMENTS, str(error)) from None
    if not sources:
        raise CommandError(BAD_ARGUMENTS, "no zones to serve; set --domain or --skydns-zones")
    with open_client(session, sources[0].prefix) as client:
        server = NameServer(
            client,
            sources=sources,
            zones=zones,
            domain=domain,
            address=address,
            stale_s=flags.seconds("stale"),
            sockets_max=_sockets_max(),
            report=session.console.error_line,
        )
        _serve(server, ", ".join(dict.fromkeys(names)), session.console)


def _sockets_max() -> int:
    """Raise the file descriptor limit, and return how many descriptors DNS clients may use."""
    with suppress(ConfigError):  # A limit that is too low for a member can be enough here.
        connections_max()
    return max(1, resource.getrlimit(resource.RLIMIT_NOFILE)[0] - DESCRIPTORS_RESERVED)


class _Warnings:
    """The log that `serve` writes to: prints warnings to stderr and drops everything else."""

    def __init__(self, console: Console) -> None:
        self._console = console

    def info(self, message: str, **fields: object) -> None:
        """Drop an informational message."""

    def warn(self, message: str, **fields: object) -> None:
        details = ", ".join(f"{name}: {value}" for name, value in fields.items())
        self._console.error_line(escaped(f"{message} ({details})" if details else message))


def _serve(server: NameServer, zones: str, console: Console) -> None:
    """Run the server until SIGINT or SIGTERM. Raises CommandError, ClientError."""

    def announce() -> None:
        console.line(f"Answering at {server.address} for {zones}")
        console.flush()

    try:
        serve(server, _Warnings(console), announce)
    except PermissionDenied as error:
        raise CommandError(
            ERROR, f"{error}; use --skydns-zones '' to skip the SkyDNS keys"
        ) from None
    except ClientError:  # A timeout is also an OSError, but not a failure to listen.
        raise
    except OSError as error:
        hint = ""
        if isinstance(error, PermissionError):
            hint = "; ports below 1024 need root or CAP_NET_BIND_SERVICE"
        # Describe the error with `os.strerror`, because the message of uvloop's exception would
        # repeat the address. A failed host name lookup has no positive errno, so in that case use
        # the exception's message.
        number = error.errno or 0
        why = os.strerror(number) if number > 0 else error.strerror or error
        raise CommandError(ERROR, f"cannot listen on {server.address}: {why}{hint}") from None


def _address(text: str) -> tuple[str, int]:
    """Parse `--listen-addr`. The default host is 127.0.0.1. Raises CommandError."""
    try:
        host, port = split_host_port(text)
    except AddressError as error:
        raise CommandError(BAD_ARGUMENTS, f"--listen-addr: {error}") from None
    if not (is_digits(port) and int(port) <= 65535):
        raise CommandError(BAD_ARGUMENTS, f"--listen-addr: {port!r} is not a port")
    return host or "127.0.0.1", int(port)


DNS = Command(
    "dns",
    run,
    """
Runs a DNS server that serves A, AAAA, SRV, TXT and other records from keys, until Ctrl-C or
SIGTERM.

After `petcd register web 10.0.0.7:80`, these names resolve:

    web.services.petcd.local              all addresses; SRV records include the ports
    _web._tcp.services.petcd.local        the same records, under the RFC 2782 name
    10-0-0-7.web.services.petcd.local     only this instance
    7.0.0.10.in-addr.arpa                 the reverse (PTR) record

The service prod/web is web.prod.services.petcd.local.  Metadata is served as TXT records.

Keys in the SkyDNS layout are served as CoreDNS serves them: /skydns/local/skydns/web/a with the
value {"host": "10.0.0.7", "port": 80} is web.skydns.local.

Queries are answered from memory.  During a cluster outage, the last known records are served for
--stale; after that, queries get SERVFAIL.  Queries for other zones are refused, so configure the
system resolver to forward only these zones to this server.""",
    (
        ("% dns", "serve on 127.0.0.1:1053"),
        ("dig @127.0.0.1 -p 1053 web.services.petcd.local", "query the server"),
        ("% dns --listen-addr 10.0.0.2:53", "serve a network; port 53 requires root"),
        ("% dns --domain '' --skydns-zones example.org", "serve only /skydns/org/example"),
    ),
    (
        Flag(
            "listen-addr",
            STRING,
            "127.0.0.1:1053",
            "address to listen on, for UDP and TCP",
            guard=None,
        ),
        Flag(
            "domain",
            STRING,
            "services.petcd.local",
            "zone for registered services; '' for none",
            guard=None,
        ),
        Flag("prefix", STRING, "services/", "key prefix of registered services", guard=None),
        Flag(
            "ttl", DURATION, 5 * SECOND, "DNS TTL of the records of registered services", guard=None
        ),
        Flag(
            "skydns-zones",
            STRINGS,
            ["skydns.local", "cluster.local"],
            "SkyDNS domains or CIDR networks to serve; '' for none",
            guard=None,
        ),
        Flag("skydns-path", STRING, "/skydns", "key prefix of SkyDNS records", guard=None),
        Flag(
            "stale",
            DURATION,
            24 * 3600 * SECOND,
            "time to serve stale records in an outage; 0 for no limit",
            guard=None,
        ),
    ),
)
