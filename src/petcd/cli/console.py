"""`petcd console`: serves a local web console for any petcd or etcd cluster."""

from urllib.parse import urlsplit

from cryptography import x509

from petcd.api.console.standalone import DIAL_TIMEOUT_S, Standalone
from petcd.base.go_text.numbers import is_digits
from petcd.base.guards import STRICT
from petcd.base.terminal_text import escaped
from petcd.cli.ctl.exits import ERROR, CommandError
from petcd.cli.ctl.session import Session
from petcd.cli.framework.commands import Command, UsageError
from petcd.cli.framework.flags import BOOL, STRING, Flag
from petcd.cli.serving import serve
from petcd.client.endpoint import AddressError, split_host_port
from petcd.client.errors import InvalidArgument
from petcd.client.settings import DEFAULT_ENDPOINT, Tls, client_tls, endpoints_of
from petcd.server.observability.log import Logger
from petcd.tools.cluster_files.authority import common_name


def run(session: Session) -> None:
    """Serve the console until SIGINT or SIGTERM."""
    if session.args:
        raise UsageError(f"unexpected argument {session.args[0]!r}")
    try:
        console = console_of(session)
    except (InvalidArgument, ValueError) as error:
        raise UsageError(str(error)) from None
    try:
        serve(console, _log(), lambda: _announce(session, console))
    except OSError as error:
        where = session.flags.string("listen-addr")
        raise CommandError(ERROR, f"cannot listen on {where}: {error.strerror or error}") from None


def _announce(session: Session, console: Standalone) -> None:
    """Print the URL. A program that reads stdout gets one with a host that it can resolve."""
    out, for_browser = session.console, console.browser_address
    out.line("Open", for_browser if for_browser and out.is_terminal() else console.address)
    out.flush()
    if not console.user:
        if console.common_name:
            session.warn("--listen-addr is not a loopback address, so users need their passwords")
        return
    out.error_line(
        f"This URL has the permissions of the certificate of {escaped(console.user)}. "
        "Keep the URL secret."
    )
    if not for_browser:
        session.warn(
            "only programs get those permissions. Browser users need their passwords, because the "
            "console could not listen on this port of both 127.0.0.1 and ::1; check --listen-addr"
        )
    elif not out.is_terminal():
        out.error_line(
            "For a browser, open a private window, or replace the URL's IP address with "
            f"{urlsplit(for_browser).hostname}."
        )
    else:  # A program's stderr often goes to a log, which must not get a secret.
        out.error_line(
            "If your browser cannot resolve that hostname, open this secret URL in a private "
            f"window, and log in with a password:\n{console.login_address}"
        )


def console_of(session: Session) -> Standalone:
    """Build the console server from the flags and the `ETCDCTL_*` variables.

    Raises InvalidArgument or ValueError for an invalid setting, and CommandError if DNS discovery
    fails.
    """
    flags = session.flags
    # A blank flag is reset below, but must not select the installed member's root certificate.
    for name in ("endpoints", "cacert", "cert", "key"):
        if not flags.get(name):
            session.may_use_installed &= name not in flags.given
            flags.unset(name)
    # The flag --insecure-skip-tls-verify implies TLS for endpoints without a scheme. Setting only
    # ETCDCTL_INSECURE_SKIP_TLS_VERIFY does not imply TLS, here or in etcdctl.
    implies_tls = flags.boolean("insecure-skip-tls-verify")
    texts = session.endpoint_texts
    if not flags.given & {"endpoints", "discovery-srv"}:
        texts = [DEFAULT_ENDPOINT]
    tls = Tls(
        ca=flags.string("cacert"),
        cert=flags.string("cert"),
        key=flags.string("key"),
        server_name=session.server_name(),
        verify=not flags.boolean("insecure-skip-tls-verify"),
    )
    has_tls = implies_tls or tls.ca or tls.cert or not flags.boolean("insecure-transport")
    endpoints = endpoints_of(texts, tls if has_tls else None)
    if any(endpoint.network != "tcp" for endpoint in endpoints):
        raise ValueError("invalid --endpoints: the console needs HOST:PORT or an HTTP(S) URL")
    try:
        host, port = split_host_port(flags.string("listen-addr"))
    except AddressError as error:
        raise ValueError(f"invalid --listen-addr: {error}") from None
    if not is_digits(port) or int(port) > 65535:
        raise ValueError(f"invalid --listen-addr: {port!r} is not a port number")
    return Standalone(
        endpoints=endpoints,
        tls=client_tls(endpoints, tls),
        host=host or "127.0.0.1",
        port=int(port),
        log=_log(),
        is_read_only=flags.boolean("read-only"),
        dial_timeout_s=flags.seconds("dial-timeout") or DIAL_TIMEOUT_S,
        common_name=_common_name(flags.string("cert")) if tls.cert else None,
    )


def _common_name(path: str) -> str:
    """Return the common name of the first certificate in a PEM file, or "" if it is unknown."""
    try:
        with open(path, "rb") as file:
            return common_name(x509.load_pem_x509_certificate(file.read()).subject)
    except OSError, ValueError:  # OpenSSL accepts more formats. Users can still log in.
        return ""


def _log() -> Logger:
    return Logger(level="warn", style="console", outputs=("default",))


CONSOLE = Command(
    "console",
    run,
    """
Serves a web console on this machine for browsing and editing a petcd or etcd cluster, and prints
the URL to open. The page has the permissions of the client certificate, or of the user who logs in
there. Press Ctrl-C to stop.

petcd members also serve the console themselves, at /console.""",
    (
        ("% console --endpoints 10.0.0.1:2379", "open a console for a remote cluster"),
        ("% console --read-only", "browse the local cluster without allowing changes"),
    ),
    (
        Flag(
            "listen-addr", STRING, "127.0.0.1:2378", "HOST:PORT to serve the console on", guard=None
        ),
        Flag(
            "read-only",
            BOOL,
            False,
            "reject all requests that would modify the cluster",
            guard=STRICT,
        ),
    ),
    flag_error_code=UsageError.EXIT_CODE,
)
