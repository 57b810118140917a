"""The state of one etcdctl invocation: flags, arguments, streams and cluster connection.

A command's `run(session)` validates its arguments, sends requests with `session.call` or
`session.channel`, and prints with `session.printer`. Each of these three first calls
`session.prepare()`, which a command can also call directly. `prepare` processes environment
variables, `--debug`, endpoints, credentials and the output format. It does so in that order, so
that with several invalid settings it reports the same error as etcd's etcdctl.
"""

from collections.abc import Mapping, Sequence

from petcd.base.go_text.strings import trim_space
from petcd.cli.ctl import environment, protection
from petcd.cli.ctl.console import Console
from petcd.cli.ctl.exits import BAD_ARGUMENTS, BAD_CONNECTION, ERROR, CommandError
from petcd.cli.ctl.output.printers import Printer, load_printer
from petcd.cli.ctl.table import NEWER_FLAGS
from petcd.cli.framework.flags import Flag, FlagSet
from petcd.client.blocking.channel import Channel
from petcd.client.blocking.credentials import Credentials
from petcd.client.blocking.io import Io
from petcd.client.endpoint import Endpoint, parse_endpoint
from petcd.client.errors import ClientError
from petcd.client.log import Log, log_line, silent
from petcd.wire.codec import DecodeError, Message
lazy from petcd.base.go_text.redaction import redact_urls
lazy from petcd.cli.ctl.message_limits import LimitedChannel
lazy from petcd.cli.ctl.password import ask_password
lazy from petcd.client.srv import LookupFailed, discover_endpoints
lazy from petcd.client.tls import ClientTls, TlsError

TLS_FLAGS = ("cacert", "cert", "key", "insecure-transport")
"""The flags with which a user asks for TLS."""


def _masked(endpoint: str) -> str:
    """Mask the password in a URL. The commands print their endpoints, and do not use it."""
    if "@" not in endpoint or not endpoint.startswith("http"):
        return endpoint
    return redact_urls(endpoint)


class Session:
    """One invocation of a command. In `args`, bytes that are not UTF-8 are surrogate-escaped."""

    MISTAKE_CODE = BAD_ARGUMENTS

    def __init__(
        self,
        flags: FlagSet,
        inherited: Sequence[Flag],
        env: Mapping[str, str],
        console: Console,
    ) -> None:
        self.flags = flags
        self.args = flags.args
        self.inherited = list(inherited)
        self.env = env
        self.console = console
        self.may_use_installed = True
        """A `petcd` command clears this if it connects to endpoints that no flag shows."""
        self._is_prepared = False
        self._warnings: set[str] = set()
        self._printer: Printer | None = None
        self._channel: Channel | None = None
        self._credentials: Credentials | None = None
        self._endpoints: list[str] = []

    # -- set-up ------------------------------------------------------------------------------------

    def log(self, logger: str = "") -> Log:
        """Return a log that writes JSON lines to stderr under the name `logger`."""

        def write(level: str, caller: str, message: str, fields: dict[str, str | int]) -> None:
            self.console.error_line(log_line(level, logger, caller, message, fields))

        return write

    def channel_log(self, logger: str) -> Log:
        """Return the log to which a channel reports failed request attempts.

        If the name `logger` is empty, the returned log discards all messages.
        """
        return self.log(logger) if logger else silent

    def add_endpoint(self, error: ClientError, operation: str, channel: Channel) -> None:
        """Leave the error as etcd's etcdctl words it. `channel_log` has reported the cause."""

    def read_variables(self, known_variables: Sequence[str]) -> None:
        """Set the global and command-group flags from their `ETCDCTL_*` variables."""
        environment.apply(self.flags, self.inherited, self.env, self.log(), known_variables)

    def warn(self, message: str) -> None:
        """Print `Warning: <message>` to stderr."""
        self.console.error_line(f"Warning: {message}")

    def is_error(self, flag: Flag) -> bool:
        """Return whether a mistake in the protective flag `flag` stops the command."""
        return flag.guard is not None and flag.guard.is_strict

    def report_mistakes(self) -> None:
        """Warn of the mistakes in protective flags, or raise CommandError.

        Each mistake is reported once. Those in inherited flags wait until `prepare` has run.
        """
        for flag, text in self.flags.mistakes:
            if flag in self.inherited and not self._is_prepared:
                continue
            if self.is_error(flag):
                raise CommandError(self.MISTAKE_CODE, text)
            if text not in self._warnings:
                self._warnings.add(text)
                self.warn(text)

    def prepare(self, known_variables: Sequence[str] = ()) -> None:
        """Apply the environment variables and global flags. Later calls do nothing.

        `known_variables` names further `ETCDCTL_*` variables that the command reads itself, and
        that must not cause a warning. Raises CommandError.
        """
        if self._is_prepared:
            return
        self._is_prepared = True
        flags = self.flags
        has_endpoint_flag = "endpoints" in flags.given and "discovery-srv" not in flags.given
        self.read_variables(known_variables)
        if flags.boolean("debug"):
            self._show_flags()
        if flags.string("discovery-srv") and not has_endpoint_flag:
            self._endpoints = self._discovered()
        if not self._endpoints:
            self._endpoints = [_masked(trim_space(text)) for text in flags.strings("endpoints")]
        for name in ("cert", "key", "cacert"):
            if name in flags.given and not flags.string(name):
                raise CommandError(BAD_ARGUMENTS, f"empty string is passed to --{name} option")
        protection.check_variables(flags, self.inherited, self.env)
        protection.check_plaintext(flags, self._endpoints, TLS_FLAGS)
        self.report_mistakes()
        if "user" in flags.flags:
            self._credentials = self._read_credentials()
        if "hex" in flags.flags:  # `petcd` subcommands format their own output
            format_, is_hex = flags.string("write-out"), flags.boolean("hex")
            self._printer = load_printer(format_, self.console, is_hex)

    def _discovered(self) -> list[str]:
        """Look up the endpoints in the SRV records of `--discovery-srv`. Raises CommandError."""
        flags = self.flags
        domain, name = flags.string("discovery-srv"), flags.string("discovery-srv-name")
        insecure = flags.boolean("insecure-discovery")
        try:
            return discover_endpoints(domain, name, insecure, self.console.error_line)
        except LookupFailed as error:
            raise CommandError(ERROR, str(error)) from None

    def _show_flags(self) -> None:
        for flag in sorted(self.inherited, key=lambda flag: flag.name):
            if flag in NEWER_FLAGS and self.flags.get(flag.name) == flag.default:
                continue  # scripts may expect exactly the lines of etcdctl 3.5
            value = flag.shown(self.flags.get(flag.name))
            if flag.name == "user":
                value = value.partition(":")[0]
            elif flag.name in ("password", "auth-jwt-token") and value:
                value = "(hidden)"
            self.console.error_line(f"{environment.variable_of(flag.name)}={value}")

    def _read_credentials(self) -> Credentials | None:
        if "auth-jwt-token" in self.flags.flags and self.flags.string("auth-jwt-token"):
            return _with_token(trim_space(self.flags.string("auth-jwt-token")))
        user = self.flags.string("user")
        password = self.flags.string("password")
        if not user:
            return None
        if not password:
            user, colon, password = user.partition(":")
            if not colon:
                password = ask_password(self.console)
        return Credentials(user=user, password=password) if password else None

    # -- what commands use -------------------------------------------------------------------------

    @property
    def printer(self) -> Printer:
        """The printer for the output format that `--write-out` selects."""
        self.prepare()
        assert self._printer is not None
        return self._printer

    @property
    def endpoint_texts(self) -> list[str]:
        """The unparsed endpoints, from DNS discovery or from `--endpoints`."""
        self.prepare()
        return list(self._endpoints)

    @property
    def timeout_s(self) -> float:
        """The value of `--command-timeout`, in seconds."""
        self.prepare()
        return self.flags.seconds("command-timeout")

    @property
    def credentials(self) -> Credentials | None:
        """The user name and password to authenticate with, or None."""
        self.prepare()
        return self._credentials

    @property
    def channel(self) -> Channel:
        """The shared channel to the endpoints, authenticated if credentials were given."""
        if self._channel is None:
            try:
                self._channel = self.open_channel(self.endpoint_texts)
            except ClientError as error:
                raise CommandError(BAD_CONNECTION, str(error)) from None
        return self._channel

    def close(self) -> None:
        """Close the shared channel, if it was opened."""
        if self._channel is not None:
            self._channel.close()

    def log_in(self) -> None:
        """Open the shared channel, which verifies the credentials, if any. Raises CommandError.

        Commands that query each endpoint separately call this first, so that wrong credentials
        cause one error instead of one error per endpoint.
        """
        assert self.channel is not None

    def open_channel(self, endpoints: Sequence[str], logger: str = "etcd-client") -> Channel:
        """Open and authenticate a separate channel to `endpoints`.

        If `logger` is empty, failed attempts are not logged. Raises CommandError or ClientError.
        """
        self.prepare()
        parsed = [self.parsed(text) for text in endpoints]
        if not parsed:
            raise CommandError(BAD_CONNECTION, "etcdclient: no available endpoints")
        limits = self._message_limits()
        kind = Channel
        if any(limits):
            kind = LimitedChannel
        channel = kind(
            endpoints=parsed,
            io=Io(
                tls=self.tls_for(parsed),
                keepalive_s=self.flags.seconds("keepalive-time"),
                keepalive_timeout_s=self.flags.seconds("keepalive-timeout"),
            ),
            credentials=self._credentials,
            dial_timeout_s=self.flags.seconds("dial-timeout"),
            log=self.channel_log(logger),
        )
        if any(limits):
            assert isinstance(channel, LimitedChannel)
            channel.request_bytes_max, channel.response_bytes_max = limits
        try:
            channel.log_in()
        except ClientError as error:
            channel.close()
            self.add_endpoint(error, "login", channel)
            raise
        return channel

    def _message_limits(self) -> tuple[int, int]:
        """Return `--max-request-bytes` and `--max-recv-bytes`. Raises CommandError."""
        if "max-recv-bytes" not in self.flags.flags:
            return 0, 0
        send, receive = map(self.flags.integer, ("max-request-bytes", "max-recv-bytes"))
        if 0 < receive < send:
            raise CommandError(
                BAD_CONNECTION,
                f"gRPC message recv limit ({receive} bytes) must be greater than send limit "
                f"({send} bytes)",
            )
        return send, receive

    # -- TLS ---------------------------------------------------------------------------------------

    def parsed(self, text: str) -> Endpoint:
        """Parse an endpoint. If it has no scheme, the flags determine whether it uses TLS.

        An `http://` endpoint never uses TLS, even if certificates are given.
        """
        endpoint = parse_endpoint(text)
        if not endpoint.tls and not endpoint.text.startswith("http://"):
            endpoint.tls = self._prefers_tls()
        return endpoint

    def _prefers_tls(self) -> bool:
        flags = self.flags
        return (
            any(flags.string(name) for name in ("cert", "key", "cacert"))
            or not flags.boolean("insecure-transport")
            or bool(self.server_name())
            or self.endpoint_texts[0].startswith(("https://", "unixs:"))
        )

    def server_name(self) -> str:
        """Return the name to verify server certificates against.

        The name is the `--discovery-srv` domain, or "" with `--insecure-discovery` or without DNS
        discovery.
        """
        flags = self.flags
        return "" if flags.boolean("insecure-discovery") else flags.string("discovery-srv")

    def tls_for(self, endpoints: Sequence[Endpoint], protocol: str = "h2") -> ClientTls | None:
        """Return the TLS settings, or None if no endpoint uses TLS. Raises CommandError."""
        if not any(endpoint.tls for endpoint in endpoints):
            return None
        flags = self.flags
        try:
            return ClientTls(
                protocol,
                ca_file=flags.string("cacert"),
                cert_file=flags.string("cert"),
                key_file=flags.string("key"),
                verify=not flags.boolean("insecure-skip-tls-verify"),
                server_name=self.server_name(),
            )
        except TlsError as error:
            raise CommandError(BAD_ARGUMENTS, str(error)) from None

    # -- calls -------------------------------------------------------------------------------------

    def call[Response: Message](
        self,
        path: bytes,
        request: Message,
        response: type[Response],
        *,
        repeatable: bool = False,
        timed: bool = True,
        channel: Channel | None = None,
    ) -> Response:
        """Send a unary request and return the decoded response. Raises ClientError.

        If `timed` is false, `--command-timeout` does not apply and the call can wait indefinitely.
        Set `repeatable` if the request is safe to retry even when an earlier attempt may have been
        applied.
        """
        target = self.channel if channel is None else channel
        timeout_s = self.timeout_s if timed else None
        try:
            body = target.unary(path, request.encode(), timeout_s, repeatable=repeatable)
        except ClientError as error:
            self.add_endpoint(error, f"{path.rpartition(b'/')[2].decode()} request", target)
            raise
        return decode(response, body)

    def try_read[Response: Message](
        self, path: bytes, request: Message, response: type[Response], timeout_s: float
    ) -> Response | None:
        """Send a read that serves only a hint or warning. Return None, silently, if it fails."""
        channel = self.channel
        log, channel.log = channel.log, silent
        try:
            return response.decode(channel.unary(path, request.encode(), timeout_s))
        except ClientError, DecodeError:
            return None
        finally:
            channel.log = log

    def call_endpoint[Response: Message](
        self,
        endpoint: str,
        path: bytes,
        request: Message,
        response: type[Response],
        *,
        repeatable: bool = False,
    ) -> Response:
        """Send a unary request on a temporary channel to `endpoint`. Raises ClientError."""
        channel = self.open_channel([endpoint])
        try:
            return self.call(path, request, response, repeatable=repeatable, channel=channel)
        finally:
            channel.close()


def _with_token(token: str) -> Credentials:
    """Return credentials that send `token` and never log in. Raises CommandError."""
    if not (token.isascii() and token.isprintable()):
        text = "--auth-jwt-token must be printable ASCII: pass the token that the login returned"
        raise CommandError(BAD_ARGUMENTS, text)
    credentials = Credentials(user="", password="")
    credentials.token, credentials.logins = token.encode(), 1
    return credentials


def decode[Response: Message](response: type[Response], body: bytes) -> Response:
    """Decode a server's response. Raises CommandError if it is malformed."""
    try:
        return response.decode(body)
    except DecodeError as error:
        raise CommandError(ERROR, f"malformed response from the server: {error}") from None
