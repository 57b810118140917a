"""Checks now the files that a member needs later: at a restart, a reconnection or a rejoin.

A running member keeps its open files and its loaded certificates, so a broken file shows no effect
until the worst moment. `NeededFiles.check` logs each problem once, as a condition.
"""

import errno
import hashlib
import os
import stat
import sys
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from glob import escape, glob
from itertools import filterfalse
from pathlib import Path

from petcd.base.go_text.redaction import redact_key_path
from petcd.server.config.flag_texts import ConfigError
from petcd.server.config.flag_values import is_secure
from petcd.server.config.log_flags import STREAMS
from petcd.server.config.password_sources import shown_path
from petcd.server.config.settings import ServerConfig, load_config
from petcd.server.observability.conditions import end_condition
from petcd.server.observability.log import LogLines
from petcd.server.process.certificates import PeerTls
from petcd.storage.datadir import INSTALLED
from petcd.transport.tls.contexts import ServerTls, TlsError, TlsSettings, client_context
from petcd.wire.doctor import CertificateExpiry

UNUSABLE = "cannot use a file that this member needs"
DIFFERS = "a change takes effect at the next restart"
NO_INODES = "a volume has no free inodes"
BOOT_LINK = "/etc/systemd/system/multi-user.target.wants/etcd.service"
FILE_BYTES_MAX = 4 << 20
_STREAMS = ("/dev/fd/", "/dev/std", "/proc/")
_BOOTSTRAP_FLAGS = ("initial-", "discovery", "join")  # Only a member without data reads them.
_SECRET_FILES = ("auth-token", "join-password-file", "backup-key-file")


@dataclass(slots=True)
class CertificateFile:
    """A certificate file in use. Like a TLS context, it is read again only after it changes, and
    the previous contents count while the file is unusable."""

    use: str
    path: str
    _stamp: object = None
    _expiry: CertificateExpiry | None = None

    def expiry(self) -> CertificateExpiry | None:
        """Return the earliest expiry in a certificate chain, or the latest in a CA file, where an
        old CA remains next to its successor during a rotation."""
        from petcd.transport.tls.pem_files import read_certificates  # slow to import

        with suppress(TlsError):
            if (stamp := _stamp(self.path)) != self._stamp:
                self._stamp = stamp
                dates = [each.not_after for each in read_certificates(self.path)]
                date = max(dates) if "trusted" in self.use else min(dates)
                self._expiry = CertificateExpiry(use=self.use, unix_s=int(date.timestamp()))
        return self._expiry


def certificate_files(
    config: ServerConfig, client: ServerTls | None, peer: PeerTls
) -> list[CertificateFile]:
    """Return the certificates whose expiry matters, by the flags that name them."""
    served = TlsSettings() if client is None else client.settings
    listening = TlsSettings() if peer.port is None else peer.port.settings
    paths = {
        "cert-file": served.cert_file,
        "trusted-ca-file": served.trusted_ca_file,
        "peer-cert-file": listening.cert_file,
        "peer-trusted-ca-file": listening.trusted_ca_file,
    }
    if peer.port is not None and peer.dialing.settings.cert_file != listening.cert_file:
        paths["peer-client-cert-file"] = peer.dialing.settings.cert_file
    if _joins_with_tls(config) and config.join.tls.cert_file not in paths.values():
        paths["join-cert-file"] = config.join.tls.cert_file
    return [CertificateFile(use, path) for use, path in paths.items() if path]


class NeededFiles:
    """The checks of one member's files.

    Attributes:
        digests: By flag, a digest of each file that should be equal on all members.
    """

    def __init__(self, config: ServerConfig, log: LogLines) -> None:
        self.digests: dict[str, str] = {}
        self._config = self._next = config  # the running settings, and those of the next start
        self._log = log
        self._problems: dict[tuple[str, str], str] = {}
        self._loaded: dict[tuple[str, ...], tuple[object, str]] = {}
        self._needs_boot_link = is_installed(config) and "NOTIFY_SOCKET" in os.environ
        self._programs = [each for each in sys.orig_argv[:2] if _is_program(each)]
        if os.path.isfile(path := config.config_file):
            self._loaded["config-file", path] = [_stamp(path)], ""

    def check(self) -> None:
        """Log the problems that have begun, and end the others. Blocks."""
        problems: dict[tuple[str, str], str] = {}
        for message, found in (
            (UNUSABLE, self._find()),
            (NO_INODES, _without_inodes(self._config)),
            (DIFFERS, self._changes()),
        ):
            for path, problem in found:
                if problem:
                    problems.setdefault((message, os.path.abspath(redact_key_path(path))), problem)
        for message, path in self._problems.keys() - problems.keys():
            end_condition(self._log, message, path)
        for (message, path), problem in problems.items() - self._problems.items():
            self._log.warn(message, path=path, error=problem)
        self._problems = problems

    def _changes(self) -> Iterator[tuple[str, str]]:
        """Yield the valid changes that have no effect until a restart, which may be unplanned."""
        path, changed = self._config.config_file, self._next.fingerprints
        idle = _BOOTSTRAP_FLAGS + ("force-new-cluster",) * (not self._next.force_new_cluster)
        changed -= self._config.fingerprints
        if names := sorted(name for name, _ in changed if not name.startswith(idle)):
            yield path, f"{path} has changes that are not in effect: {', '.join(names)}"
        if self._needs_boot_link and not os.path.lexists(BOOT_LINK):
            yield BOOT_LINK, "etcd.service is not enabled, so systemd will not start it at boot"

    def _find(self) -> Iterator[tuple[str, str]]:
        if ("config-file", path := self._config.config_file) in self._loaded:
            yield path, self._load("config-file", [path], self._reload)
        config = self._next
        yield from _access_problems(self._config)
        for path in filterfalse(_is_program, self._programs):
            yield path, f"the executable {path} is missing or not executable"
        running = {path for _, files, _ in _loaders(self._config) for path in files}
        for flag, files, load in _loaders(config):
            if any(map(_is_pipe, files)):
                continue  # A pipe can be read only once.
            # An edited configuration file may have a secret in place of that secret's path.
            show = shown_path if flag in _SECRET_FILES and not running.issuperset(files) else str
            unreadable = [(show(p), why) for p in files if (why := _unreadable(flag, p, show(p)))]
            yield from unreadable or [(files[0], self._load(flag, files, load))]
        for flag, path in _equal_files(config).items():
            self._load(f"digest of {flag}", [path], partial(self._digest, flag, path))

    def _load(self, flag: str, files: list[str], load: Callable[[], object]) -> str:
        """Return why `load` fails, or "". It runs again only after the files have changed."""
        key, stamps = (flag, *files), [_stamp(path) for path in files]
        if key not in self._loaded or self._loaded[key][0] != stamps:
            try:
                load()
                self._loaded[key] = stamps, ""
            except Exception as error:  # A start fails with any error.
                self._loaded[key] = stamps, f"--{flag}: {error}"
        return self._loaded[key][1]

    def _reload(self) -> None:
        self._next = load_config(self._config.arguments, os.environ)

    def _digest(self, flag: str, path: str) -> None:
        if os.path.isfile(path):
            with open(path, "rb") as file:  # The order of certificates or keys does not matter.
                words = sorted(set(file.read(FILE_BYTES_MAX).split()))
            self.digests[flag] = "contents " + hashlib.sha256(b" ".join(words)).hexdigest()[:8]


def is_installed(config: ServerConfig) -> bool:
    """Return whether `petcd install` has set up this member."""
    return os.path.isdir(f"{os.path.dirname(config.config_file)}/{INSTALLED}")


def _is_program(path: str) -> bool:
    return os.path.isabs(path) and os.access(path, os.X_OK)


def _stamp(path: str) -> object:
    with suppress(OSError):
        found = os.stat(path)
        return found.st_ctime_ns, found.st_size, found.st_ino
    return None


def _is_pipe(path: str) -> bool:
    with suppress(OSError):
        return path.startswith(_STREAMS) or stat.S_ISFIFO(os.stat(path).st_mode)
    return False


def _unreadable(flag: str, path: str, shown: str) -> str:
    try:
        os.close(os.open(path, os.O_RDONLY))
    except OSError as error:
        return f"--{flag}: open {redact_key_path(shown)}: {error.strerror}"
    return ""


def is_data_denied(config: ServerConfig) -> bool:
    """Return whether file permissions keep this process from its data directory. Blocks."""
    inside = (path for path in _data_paths(config) if Path(path).is_relative_to(config.data_dir))
    return any(_access_error(path, reads=True) == errno.EACCES for path in inside)


def _data_paths(config: ServerConfig) -> list[str]:
    member = os.path.join(config.data_dir, "member")
    wal = config.wal_dir or os.path.join(member, "wal")
    paths = [config.data_dir, member, f"{member}/snap", f"{member}/snap/db", wal]
    return paths + glob(escape(wal) + "/*.wal")


def _access_error(path: str, *, reads: bool) -> int:
    """Return the error number with which a write to an existing path would fail, or 0."""
    mode = os.W_OK | os.X_OK * os.path.isdir(path) | os.R_OK * reads
    if os.access(path, mode) or not os.path.exists(path):
        return 0
    return errno.EROFS if os.statvfs(path).f_flag & os.ST_RDONLY else errno.EACCES


def _access_problems(config: ServerConfig) -> Iterator[tuple[str, str]]:
    """Yield the first file or directory of each kind that the member could not write."""
    logs = [path for path in (config.audit_log, *config.log_outputs) if path not in ("", *STREAMS)]
    logs = [path for path in logs if not path.startswith(_STREAMS)]
    groups = [_data_paths(config)]
    groups += [[p if os.path.exists(p) else os.path.dirname(os.path.abspath(p))] for p in logs]
    for (path,) in groups[1:]:
        if not os.path.exists(path) and not config.log_rotation:  # Rotation creates directories.
            yield path, f"open {path}: {os.strerror(errno.ENOENT)}"
    for paths in groups:
        for path in paths:
            if code := _access_error(path, reads=paths is groups[0]):
                yield path, f"write {os.path.abspath(path)}: {os.strerror(code)}"
                break


def _without_inodes(config: ServerConfig) -> Iterator[tuple[str, str]]:
    """Yield the mount point of each of the member's volumes that cannot take another file."""
    for path in filter(None, (config.data_dir, config.wal_dir)):
        with suppress(OSError):
            if (volume := os.statvfs(path)).f_files and not volume.f_favail:
                mount = os.path.realpath(path)
                while not os.path.ismount(mount):
                    mount = os.path.dirname(mount)
                yield mount, f"{mount} uses all of its {volume.f_files} inodes"


def _joins_with_tls(config: ServerConfig) -> bool:
    return any(map(is_secure, config.join.urls))


def _loaders(config: ServerConfig) -> Iterator[tuple[str, list[str], Callable[[], object]]]:
    """Yield each group of files that are read together, with a function that loads the group."""
    served = (*config.listen_client_urls, *config.listen_client_http_urls)
    for flag, tls, urls in (
        ("cert-file", config.client_tls, served),
        ("peer-cert-file", config.peer_tls, config.listen_peer_urls),
    ):
        if tls.cert_file and any(map(is_secure, urls)):
            yield flag, tls.files(), partial(ServerTls, tls, lambda why: None)
    if (dialing := config.peer_client_tls).cert_file != config.peer_tls.cert_file:
        yield "peer-client-cert-file", dialing.files(), partial(client_context, dialing)
    if _joins_with_tls(config) and (files := config.join.tls.files()):
        yield "join-cert-file", files, partial(_try_joining, config)
    if config.join.user and config.join.password_file:
        yield "join-password-file", [config.join.password_file], lambda: None
    if jwt := config.auth.jwt:
        yield (
            "auth-token",
            [*filter(None, (jwt.private_key_file, jwt.public_key_file))],
            lambda: None,
        )
    if config.backup and config.backup.key_file:
        from petcd.storage.backup.encryption import load_keys  # optional part

        yield "backup-key-file", [path := config.backup.key_file], partial(load_keys, path)


def _try_joining(config: ServerConfig) -> None:
    """Raise ConfigError if a member with these settings would reject this member's join request."""
    from petcd.transport.tls.self_check import handshake_failure  # slow to import

    client_context(config.join.tls)
    is_known = config.client_tls.cert_file and all(map(os.path.isfile, config.client_tls.files()))
    with suppress(TlsError):  # An unusable server certificate is a problem of its own.
        if is_known and (failure := handshake_failure(config.client_tls, config.join.tls)):
            raise ConfigError(f"the member could not join again after a disk loss: {failure}")


def _equal_files(config: ServerConfig) -> dict[str, str]:
    jwt = config.auth.jwt
    paths = {
        "trusted-ca-file": config.client_tls.trusted_ca_file,
        "peer-trusted-ca-file": config.peer_tls.trusted_ca_file,
        "client-crl-file": config.client_tls.crl_file,
        "peer-crl-file": config.peer_tls.crl_file,
        "backup-key-file": config.backup.key_file if config.backup else "",
        "auth-token": jwt.public_key_file or jwt.private_key_file if jwt else "",
    }
    return {flag: path for flag, path in paths.items() if path}
