"""`etcd gateway start`: a TCP proxy in front of a cluster, with etcd's flags and messages."""

import os
import sys
from collections.abc import Sequence

from petcd.base.go_text.numbers import parse_uint
from petcd.base.go_text.redaction import redact_argument
from petcd.base.go_text.units import SECOND
from petcd.base.guards import LENIENT
from petcd.base.saved_text import variables
from petcd.cli.framework.flags import (
    BOOL,
    DURATION,
    HELP,
    STRING,
    STRINGS,
    Flag,
    FlagError,
    FlagSet,
)
from petcd.cli.framework.go_usage import group_help, usage_of
from petcd.cli.serving import serve
from petcd.client.endpoint import AddressError, split_host_port
from petcd.client.srv import LookupFailed, resolver
from petcd.proxy.gateway import Gateway
from petcd.proxy.loop_detection import addresses_of, own_address
from petcd.proxy.remotes import Remote
from petcd.proxy.srv_endpoints import discover_remotes, remote_of
from petcd.server.observability.log import Logger

FLAGS = (
    Flag("listen-addr", STRING, "127.0.0.1:23790", "listen address", guard=None),
    Flag(
        "discovery-srv",
        STRING,
        "",
        "DNS domain whose SRV records list the cluster endpoints",
        guard=None,
    ),
    Flag(
        "discovery-srv-name",
        STRING,
        "",
        "suffix of the SRV service name for --discovery-srv",
        guard=None,
    ),
    Flag(
        "insecure-discovery",
        BOOL,
        False,
        "also use discovered endpoints that TLS does not verify",
        guard=LENIENT,
    ),
    Flag(
        "trusted-ca-file",
        STRING,
        "",
        "CA file for verifying the discovered endpoints",
        guard=LENIENT,
    ),
    Flag(
        "endpoints",
        STRINGS,
        ["127.0.0.1:2379"],
        "the members' client addresses, separated by commas",
        guard=None,
    ),
    Flag(
        "retry-delay", DURATION, 60 * SECOND, "delay before retrying failed endpoints", guard=None
    ),
)

GROUP_HELP = group_help("gateway", "forward TCP connections to the members", "start the gateway")
USAGE = usage_of("etcd gateway start", FLAGS)


class StartupError(Exception):
    """The gateway cannot start. The message is the text that etcd prints to standard output."""


def run(words: Sequence[str]) -> int:
    """Run `etcd gateway WORDS`; returns the exit code."""
    flags = flags_of_start(words, FLAGS, GROUP_HELP, f"start the gateway\n\n{USAGE}")
    if isinstance(flags, int):
        return flags
    log = Logger(level="info", style="json", outputs=("default",))
    log.info("Running: ", args=list(map(redact_argument, sys.argv)))
    if flags.string("trusted-ca-file") and not flags.string("discovery-srv"):
        log.warn("--trusted-ca-file has no effect without --discovery-srv")
    warn_of_mistakes(flags, log)
    try:
        host, port = listen_address(flags.string("listen-addr"))
        remotes = find_remotes(flags, log)
        reject_loops(remotes, host, port)
    except StartupError as error:
        print(error)
        return 1
    except LookupFailed as error:
        sys.stderr.write(f"{error}\n")
        return 1
    try:
        serve(
            Gateway(
                remotes=remotes,
                host=host,
                port=port,
                retry_delay_s=flags.seconds("retry-delay"),
                log=log,
            ),
            log,
        )
    except OSError as error:
        sys.stderr.write(f"{error.strerror or error}\n")
        return 1
    return 0


def flags_of_start(
    words: Sequence[str], known: Sequence[Flag], group_help: str, start_help: str
) -> FlagSet | int:
    """Parse the flags of `start`, the only subcommand of `gateway` and `grpc-proxy`.

    Returns the parsed flags if the subcommand should run. Otherwise, prints the help or a usage
    error and returns the exit code.
    """
    if "start" not in words:  # Flags may precede the subcommand.
        sys.stdout.write(group_help)
        return 0
    flags = FlagSet([*known, HELP])
    try:
        flags.parse(words)
    except FlagError as error:
        usage = start_help.partition("\n\n")[2]
        sys.stderr.write(f"Error: {error}\n{usage}\n{error}\n")
        return 1
    if flags.args[:1] == ["start"] and not flags.boolean("help"):
        return flags
    sys.stdout.write(start_help if flags.args[:1] == ["start"] else group_help)
    return 0


def warn_of_mistakes(flags: FlagSet, log: Logger) -> None:
    """Log the mistakes in protective flags. etcd's proxies accept all of these mistakes."""
    for flag in flags.flags.values():
        variable = "ETCD_" + flag.name.upper().replace("-", "_")
        if variables(os.environ, "ETCD_").get(variable) and flag.name not in flags.given:
            flags.note_mistake(flag, f"a proxy ignores {variable}; use --{flag.name}")
    for text in dict.fromkeys(text for _, text in flags.mistakes):
        log.warn(text)


def listen_address(text: str) -> tuple[str, int]:
    """Parse --listen-addr into a host and a port. Raises StartupError."""
    try:
        host, port = split_host_port(text)
        number = parse_uint(port)
    except AddressError, ValueError:
        raise StartupError(f"failed to validate listen address: {text}") from None
    try:
        addresses_of(host)
    except OSError:
        raise StartupError(f"failed to resolve listen host: {host}") from None
    return host, number


def find_remotes(flags: FlagSet, log: Logger, ca_flag: str = "trusted-ca-file") -> list[Remote]:
    """Return the endpoints from DNS discovery, or from --endpoints if discovery finds none.

    `ca_flag` is the name of a command-line flag. That flag's value is the CA file against which the
    discovered endpoints are validated. Raises StartupError or LookupFailed.
    """
    remotes: list[Remote] = []
    domain = flags.string("discovery-srv")
    if domain:
        remotes = discover_remotes(
            resolver(),
            domain,
            flags.string("discovery-srv-name"),
            flags.string(ca_flag),
            flags.boolean("insecure-discovery"),
            log,
        )
    if not remotes:
        for endpoint in flags.strings("endpoints"):
            try:
                remotes.append(remote_of(endpoint))
            except ValueError:
                raise StartupError(
                    f'error parsing endpoint "{redact_argument(endpoint)}"'
                ) from None
    if not remotes:
        raise StartupError("no endpoints found")
    return remotes


def reject_loops(remotes: Sequence[Remote], host: str, port: int) -> None:
    """Raise StartupError if an endpoint cannot be resolved or is the gateway's own address."""
    for remote in remotes:
        try:
            addresses_of(remote.host)
            own = own_address((remote.host, remote.port), [(host, port)])
        except OSError:
            raise StartupError(f"failed to resolve endpoint host: {remote.host}") from None
        if own is not None:
            raise StartupError(
                f"SRV or endpoint ({remote.address}->{own}:{remote.port}) should not resolve to "
                f"the gateway listen addr ({host}:{port})"
            )
