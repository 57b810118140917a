"""The `etcd` command without a subcommand, which runs a member or a v2 proxy."""

import asyncio
import os
import platform
import signal
import sys
import time
from collections.abc import Callable
from dataclasses import replace

import google_crc32c

from petcd.cli import COMMAND_PREFIX_VARIABLE
from petcd.cli.etcd_help import USAGE, flag_help
from petcd.cli.serving import serve
from petcd.cli.systemd import Notifier
from petcd.core.raft.errors import JointConsensus
from petcd.server.config.flag_texts import ConfigError, UnavailableFile
from petcd.server.config.salvage import salvage_config
from petcd.server.config.settings import ServerConfig, load_config
from petcd.server.health.exit_notices import announce_exit
from petcd.server.hosting.host_process import OwnProcess
from petcd.server.observability.log import Logger, print_line, reason
from petcd.server.offline.etcd_directory import is_freshly_restored
from petcd.server.server import MemberRemoved, Server
from petcd.server.start.bootstrap import DataUnusable
from petcd.server.start.config_problems import report_problems
from petcd.server.start.data_on_disk import DataOnDisk
from petcd.server.start.discovery.registry import ClusterFull
from petcd.server.start.late_volume import VOLUME_WAIT_S
from petcd.storage.errors import (
    BackendCorrupt,
    DataDirForeign,
    DataDirNewer,
    StorageError,
    Unfinished,
    WalCorrupt,
    WalError,
    WalNotFound,
    WalSnapshotNotFound,
)
from petcd.storage.volumes import (
    expected_volume,
    member_paths,
    missing_member_volume,
    mount_advice,
    record_volumes,
)
from petcd.tools.cluster_files.systemd_files import PERMANENT_EXIT_CODE
from petcd.tools.compiling import fallback
from petcd.tools.compiling.hot_modules import are_compiled
from petcd.version import ETCD_VERSION, PETCD_VERSION
from petcd.wire.codec import DecodeError
lazy from petcd.server.hosting.proxy_mode import ProxyServer
lazy from petcd.server.hosting.statefulset import StatefulSet

# A starting member begins to show its loading progress after reading this many database rows.
PROGRESS_ROWS = 100_000
LOG_INTERVAL_S = 10.0
CORRUPTION_ADVICE = (
    "if the other members have a quorum, replace this member with `etcdctl member replace`; "
    "otherwise run `petcd recover` on a surviving member, `petcd backup restore` or "
    "`etcdctl snapshot restore`; without a backup, `etcdutl snapshot salvage` exports the intact "
    "data"
)
REMOVAL_ADVICE = (
    "--join does not undo `etcdctl member remove`; to add this member again, move its data "
    "directory away, run `etcdctl member add`, and restart it"
)
UNUSABLE = (ConfigError, StorageError, DataUnusable, DecodeError, JointConsensus, OSError)
# How long a removed member keeps running. etcd also waits one second.
REMOVAL_GRACE_S = 1.0
VOLUME_POLL_S = 0.5


def version_text() -> str:
    """Return the --version output. The first line has etcd's format, because tools parse it. The
    other lines describe petcd, and none of them contains "etcd Version"."""
    machine = platform.machine().replace("x86_64", "amd64").replace("aarch64", "arm64")
    return (
        f"etcd Version: {ETCD_VERSION}\n"
        f"petcd: {PETCD_VERSION}\n"
        f"Python Version: {platform.python_version()}\n"
        f"OS/Arch: {platform.system().lower()}/{machine}\n"
        f"Modules: {modules_text()}\n"
    )


def modules_text() -> str:
    """Describe whether petcd's hot-path modules are compiled with mypyc and, if not, how to compile
    them."""
    if are_compiled():
        return "compiled"
    command = "./dev compile" if COMMAND_PREFIX_VARIABLE in os.environ else "petcd compile"
    reason = fallback.fallback_reason()
    return f"plain Python; faster after `{command}`" + (f" ({reason})" if reason else "")


def banner(config: ServerConfig, kind: str) -> str:
    """Return the summary that is printed on a terminal once the member or proxy is ready.

    The summary includes an example `etcdctl` command. In a development checkout, `etcdctl` is not
    on the PATH, so the example needs a prefix. `./dev run` passes that prefix in the environment
    variable `PETCD_COMMAND_PREFIX`.
    """
    urls = ", ".join(config.listen_client_urls)
    address = config.listen_client_urls[0].removeprefix("http://")
    prefix, tls = os.environ.get(COMMAND_PREFIX_VARIABLE, ""), example_tls_flags(config)
    return (
        f"\n  petcd {PETCD_VERSION} (etcd {ETCD_VERSION}) is ready\n"
        f"    {kind:<10}{config.name}\n"
        f"    data      {os.path.abspath(config.data_dir)}\n"
        f"    clients   {urls}\n"
        f"{console_line(config, prefix, tls) if kind == 'member' else ''}"
        f"    modules   {modules_text()}\n"
        f"    try       {prefix}etcdctl --endpoints {address}{tls} put hello world\n"
        f"              curl{tls} {config.listen_client_urls[0]}/health\n"
        "    stop      Ctrl-C\n\n"
    )


def console_line(config: ServerConfig, prefix: str, tls: str) -> str:
    """Return the banner's line that says how to open the web console, or "" if there is none.

    If the member requires a client certificate, the line names `petcd console`, because browsers
    rarely have that certificate. `prefix` and `tls` are the command prefix and the TLS flags.
    """
    urls = config.listen_client_http_urls or config.listen_client_urls
    url = next((url for url in urls if url.startswith(("http:", "https:"))), "")
    if not (url and config.console and config.enable_grpc_gateway):
        return ""
    if url.startswith("https:") and "--cert " in tls:
        command = f"{prefix}petcd console --endpoints {config.listen_client_urls[0]}{tls}"
        return f"    console   {command}\n"
    url = url.replace("//0.0.0.0:", "//127.0.0.1:").replace("//[::]:", "//[::1]:")
    return f"    console   {url}/console\n"


def example_tls_flags(config: ServerConfig) -> str:
    """Return the TLS flags for the example commands in the startup banner. etcdctl and curl accept
    the same flags.

    The server does not know the client's file names, so the flags use placeholders such as `CERT`.
    """
    if not config.listen_client_urls[0].startswith(("https:", "unixs:")):
        return ""
    own = os.path.join(os.path.abspath(config.data_dir), "fixtures", "client", "cert.pem")
    files = config.client_tls
    asks_clients = files.client_cert_auth or files.trusted_ca_file
    trusted = own if config.auto_tls and not files.cert_file else "CA"
    return f" --cacert {trusted}" + (" --cert CERT --key KEY" if asks_clients else "")


def is_interactive() -> bool:
    """Whether stderr is an interactive terminal.

    A container's terminal does not count, because log collectors read it and expect only log lines.
    """
    marked = any(os.path.exists(mark) for mark in ("/.dockerenv", "/run/.containerenv"))
    contained = os.getpid() == 1 or marked or "KUBERNETES_SERVICE_HOST" in os.environ
    return sys.stderr.isatty() and (COMMAND_PREFIX_VARIABLE in os.environ or not contained)


def loading_progress(show: bool, log: Logger) -> Callable[[int], None]:
    """Return a callback that reports how many database rows have been loaded at startup.

    With `show`, the callback updates one line on stderr, from `PROGRESS_ROWS` rows on. Otherwise it
    logs a line every `LOG_INTERVAL_S`.
    """
    logged_s = time.monotonic()

    def progress(rows: int) -> None:
        nonlocal logged_s
        if show and rows >= PROGRESS_ROWS:
            sys.stderr.write(f"\r  loading the store: {rows:,} revisions")
            sys.stderr.flush()
        elif not show and time.monotonic() - logged_s >= LOG_INTERVAL_S:
            logged_s = time.monotonic()
            log.info("loading the store", revisions=rows)

    return progress


class MemberProcess:
    """Runs a `Server` as the `etcd` process. It shows loading progress, handles signals, and makes
    the process exit when the member is removed from the cluster."""

    def __init__(self, config: ServerConfig, log: Logger, *, restarts: bool = False) -> None:
        """With `restarts`, the member restarts itself to repair its database or to rejoin."""
        warn_of_slow_checksums(log)
        if reason := fallback.fallback_reason():
            log.warn(fallback.NOTICE, reason=reason, advice=fallback.ADVICE)
        if not config.take_over and is_freshly_restored(config.data_dir, config.wal_dir):
            log.info("converting a data directory that etcd's snapshot restore created")
            config = replace(config, take_over=True)
        self.is_removed = False
        self._log = log
        self._restarts = restarts
        self._process = OwnProcess(config, log)
        self._process.may_rejoin = restarts
        self._server = Server(config, log, self._process)
        self._statefulset: StatefulSet | None = None
        self._stops_on_hangup = is_interactive() and not config.audit_log
        self._stop_status = ""

    async def start(self) -> None:
        """Start the server."""
        if not (self._stops_on_hangup and signal.getsignal(signal.SIGHUP) is signal.SIG_IGN):
            asyncio.get_running_loop().add_signal_handler(signal.SIGHUP, self._handle_hangup)
        try:
            if self._server.config.statefulset_credentials_dir:
                self._statefulset = StatefulSet(self._server.config, os.environ, self._log)
            await self._server.start(loading_progress(is_interactive(), self._log))
        except Exception as error:
            self._server.announce_exit(error)
            raise
        self._process.may_restart = self._restarts
        assert self._server.engine is not None
        self._server.engine.report_empty_passwords()
        self._server.removed.add_done_callback(self._end)
        if self._statefulset is not None:
            self._statefulset.follow(self._server.engine)

    def status(self) -> str:
        """Return the text for `systemctl status`."""
        if self.is_removed:
            return str(MemberRemoved())
        return self._stop_status or self._server.status()

    def _handle_hangup(self) -> None:
        """Stop if the member's terminal has closed. Other senders of SIGHUP want a reload."""
        if self._stops_on_hangup:
            self._log.warn("received SIGHUP in a terminal; shutting down")
            signal.raise_signal(signal.SIGTERM)
        else:
            self._server.reopen_logs()
            self._log.info("received SIGHUP; a change of the settings needs a restart")

    def _end(self, removed: asyncio.Future[None]) -> None:
        """Send SIGTERM to this process after the member has been removed from the cluster. The
        signal is delayed if the member still has to send its last messages."""
        self.is_removed = True
        delay_s = REMOVAL_GRACE_S if self._server.has_last_messages else 0
        removed.get_loop().call_later(delay_s, signal.raise_signal, signal.SIGTERM)

    async def stop(self) -> None:
        """Stop the server gracefully."""
        self._stop_status = "shutting down"
        self._process.may_restart = self._process.may_rejoin = False
        if self._statefulset is not None:
            await self._statefulset.leave()
        await self._server.stop()
        self._stop_status = "stopped"


def warn_of_slow_checksums(log: Logger) -> None:
    """Log a warning if the CRC-32C of every WAL record is computed in pure Python."""
    if google_crc32c.implementation != "c":
        log.warn(
            "google-crc32c has no C extension here, so writes are slow: WAL checksums take about "
            "0.2 s per MiB",
            advice="upgrade google-crc32c to 1.6 or later; if it has no wheel for this Python, as "
            "on musl or without the GIL, install the crc32c C library and rebuild the package",
        )


def is_proxy(config: ServerConfig) -> bool:
    """Return whether the configuration and the data directory select proxy mode.

    | in the data directory | `--proxy` | what starts |
    | --- | --- | --- |
    | `member` | any | the member |
    | `proxy` | any | the proxy |
    | neither | `on`, `readonly` | the proxy |
    | neither | `off` | a member, or the proxy if discovery reports that the cluster is full |

    Raises ConfigError if the directory contains both a member's and a proxy's data.
    """
    has_member = os.path.isdir(os.path.join(config.data_dir, "member"))
    has_proxy = os.path.isdir(os.path.join(config.data_dir, "proxy"))
    if has_member and has_proxy:
        raise ConfigError("invalid datadir; both member and proxy directories exist")
    return has_proxy or (config.proxy.mode != "off" and not has_member)


def serve_member_or_proxy(config: ServerConfig, log: Logger) -> None:
    """Run a member or a proxy until a signal stops it. Startup errors propagate to the caller."""

    def show(kind: str) -> None:
        if is_interactive():
            sys.stderr.write(banner(config, kind))

    if not is_proxy(config):
        # systemd's watchdog would interrupt a long repair, so systemd must restart the member.
        restarts = "WATCHDOG_USEC" not in os.environ
        try:
            member = MemberProcess(config, log, restarts=restarts)
            serve(member, log, lambda: show("member"), member.status)
            return
        except ClusterFull as error:
            if config.discovery.fallback != "proxy":
                raise
            log.warn("discovery cluster is full, falling back to proxy", error=str(error))
    serve(ProxyServer(config, log), log, lambda: show("proxy"), lambda: "running as a v2 proxy")


def wait_for_volumes(config: ServerConfig, log: Logger) -> None:
    """Return once the volumes of the data directory and the WAL are mounted. Blocks.

    The wait has no timeout: without its volume, the member could only bootstrap an empty cluster,
    replace itself, or serve an outdated copy of its data. If the mount point has data and the
    member has never used the volume, the member waits once for `VOLUME_WAIT_S`.
    """
    notifier, logged, until_s = Notifier(os.environ), "", time.monotonic() + VOLUME_WAIT_S
    paths = member_paths(config.data_dir, config.wal_dir)
    while volume := missing_member_volume(config.data_dir, config.wal_dir) or (
        expected_volume(*paths) if time.monotonic() < until_s else ""
    ):
        advice = mount_advice(volume)
        notifier.set_status(f"waiting for the volume at {volume}; {advice}")
        if volume != logged:
            log.warn("waiting for a volume to be mounted", mount_point=volume, advice=advice)
            logged = volume
            announce_exit(config, f"waiting for the volume at {volume}; {advice}")
        time.sleep(VOLUME_POLL_S)
    record_volumes(*paths)


def is_permanent(error: BaseException, config: ServerConfig) -> bool:
    """Return whether only an operator can cure the error of a start.

    In doubt the result is False: a needless retry costs little, but a missing retry leaves the
    cluster with one member less.
    """
    if isinstance(error, ConfigError | DataUnusable):
        return error.is_permanent
    if isinstance(error, WalCorrupt | BackendCorrupt):
        return not config.join.urls  # With --join, a start rejoins once the cluster has a quorum.
    if isinstance(error, WalNotFound | WalSnapshotNotFound):
        return not config.wal_dir  # With two volumes, the database's volume may be late.
    return isinstance(error, MemberRemoved | WalError | DataDirForeign | DataDirNewer | Unfinished)


def report_failure(cause: str, exit_code: int = 1, *, is_permanent: bool) -> int:
    """Tell systemd why the start failed, and return the exit code.

    Only systemd gets PERMANENT_EXIT_CODE. Other supervisors and scripts rely on etcd's codes.
    """
    notifier = Notifier(os.environ)
    notifier.set_status(f"cannot start: {cause}")
    return PERMANENT_EXIT_CODE if is_permanent and notifier.address else exit_code


def run(arguments: list[str]) -> int:
    """Run the command and return its exit code."""
    if any(word in ("-h", "-help", "--help") for word in arguments):
        sys.stderr.write(USAGE)
        sys.stdout.write(flag_help())
        return 0
    if any(word in ("-version", "--version") for word in arguments):
        sys.stdout.write(version_text())
        return 0
    try:
        config = load_config(arguments, dict(os.environ))
        log = Logger(
            level=config.log_level,
            style=config.log_format,
            outputs=config.log_outputs,
            rotation=config.log_rotation,
        )
    except ConfigError as error:
        print_line("fatal", str(error))
        if error.exit_code == 2 and not Notifier(os.environ).address:
            sys.stderr.write(USAGE)  # In `systemctl status`, these lines would displace the error.
        _announce_invalid(arguments, str(error))
        may_appear = isinstance(error, UnavailableFile)
        return report_failure(str(error), error.exit_code, is_permanent=not may_appear)
    except (OSError, ValueError) as error:
        cause = f"cannot set up logging: {error}"
        print_line("fatal", f"etcd: {cause}")
        _announce_invalid(arguments, cause)
        return report_failure(cause, is_permanent=not isinstance(error, OSError))
    wait_for_volumes(config, log)
    config = report_problems(config, log)
    try:
        if config.bootstrap_only:
            asyncio.run(DataOnDisk(config, log).bootstrap_only())
        else:
            serve_member_or_proxy(config, log)
    except (*UNUSABLE, MemberRemoved, MemoryError) as error:
        return exit_after(error, config, log)
    return 0


def _announce_invalid(arguments: list[str], cause: str) -> None:
    if (config := salvage_config(arguments, os.environ)) is not None:
        announce_exit(config, cause)


def exit_after(error: Exception, config: ServerConfig, log: Logger) -> int:
    """Report the error of a start, and return the exit code."""
    details: dict[str, object] = {}
    if isinstance(error, MemberRemoved):
        if not config.join.urls:
            # etcd exits with 0, after which systemd restarts a service that never became ready.
            return report_failure(str(error), exit_code=0, is_permanent=True)
        details = {"data_dir": config.data_dir, "advice": REMOVAL_ADVICE}
    elif isinstance(error, WalCorrupt | WalNotFound | BackendCorrupt):
        details = {"advice": CORRUPTION_ADVICE}
    log.fatal("cannot start", error=reason(error), **details)
    return report_failure(reason(error), is_permanent=is_permanent(error, config))
