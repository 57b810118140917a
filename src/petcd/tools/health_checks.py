"""HTTP, TCP and command health checks for `petcd register`.

A check fails if it takes longer than `TIMEOUT_S` in total. Checks contact the service directly:
they follow no redirects and use no proxies.
"""

import os
import shlex
import socket
import ssl
import string
import subprocess
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import ExitStack, suppress
from http.client import HTTPConnection, HTTPSConnection
from threading import Thread
from urllib.parse import quote, urlsplit

from petcd.base.go_text.numbers import is_digits
from petcd.base.process_trees import kill_tree
from petcd.client.endpoint import AddressError, split_host_port
lazy from petcd.transport.tls.pem_files import system_ca_paths

TIMEOUT_S = 3.0
Check = Callable[[], bool]


def with_timeout(check: Check) -> Check:
    """Wrap a health check with an overall timeout.

    A socket timeout is not enough: it applies to each read separately, so a response that arrives
    byte by byte could take arbitrarily long. A check that times out keeps running in its thread.
    Until that thread finishes, later calls raise TimeoutError immediately instead of starting the
    check again.
    """
    last: Future[bool] | None = None

    def limited() -> bool:
        nonlocal last
        if last is not None and not last.done():
            raise TimeoutError("timed out")
        answer = last = Future()
        Thread(target=_answer, args=(check, answer), daemon=True).start()
        try:
            return answer.result(TIMEOUT_S)
        except TimeoutError:
            raise TimeoutError("timed out") from None

    return limited


def _answer(check: Check, answer: Future[bool]) -> None:
    try:
        answer.set_result(check())
    except Exception as error:  # re-raised in the thread that waits for the result
        answer.set_exception(error)


def http_check(url: str) -> Check:
    """Return a check that passes on HTTP status 200 to 399. Raises ValueError for a bad URL."""
    parts = urlsplit(url)
    host, port = parts.hostname, parts.port
    if parts.scheme not in ("http", "https") or not host:
        raise ValueError(f"{url!r} is not a URL with http:// or https://")
    path = (parts.path or "/") + (f"?{parts.query}" if parts.query else "")
    path = quote(path, safe=string.punctuation, errors="surrogateescape")  # spaces and non-ASCII

    def check() -> bool:
        connection = (
            HTTPSConnection(host, port, timeout=TIMEOUT_S, context=_tls_context())
            if parts.scheme == "https"
            else HTTPConnection(host, port, timeout=TIMEOUT_S)
        )
        try:
            connection.request("GET", path, headers={"User-Agent": "petcd-register"})
            return 200 <= connection.getresponse().status < 400
        finally:
            connection.close()

    return with_timeout(check)


def _tls_context() -> ssl.SSLContext:
    """Python's default rejects many private CAs that Go and curl accept."""
    file, directory = system_ca_paths()
    context = ssl.create_default_context(cafile=file, capath=directory)
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    context.set_alpn_protocols(["http/1.1"])
    return context


def tcp_check(address: str) -> Check:
    """Return a check that passes if HOST:PORT accepts a connection. Raises ValueError."""
    try:
        host, port = split_host_port(address)
    except AddressError as error:
        raise ValueError(f"{address!r}: {error}; write HOST:PORT") from None
    if not host or not is_digits(port) or not 0 < int(port) < 65536:
        raise ValueError(f"{address!r} is not HOST:PORT")

    def check() -> bool:
        socket.create_connection((host, int(port)), TIMEOUT_S).close()
        return True

    return with_timeout(check)


def command_check(text: str) -> Check:
    """Return a check that passes on exit code 0. The command runs without a shell.

    Raises ValueError if the command is empty or has an unclosed quote.
    """
    words = shlex.split(text)
    if not words:
        raise ValueError("the command is empty")

    return lambda: _run(words) == 0


def _run(words: list[str]) -> int:
    """Return a command's exit code. At the timeout, kill all its processes and raise."""
    with ExitStack() as cleanup:
        process = _start(words, subprocess.DEVNULL)
        # Signals to this process's group do not reach the command's session. If this process is
        # killed, a shell therefore sees the end of its input and kills the command.
        with suppress(OSError):  # A container may have no shell.
            script = f"read _; kill -s KILL -- -{process.pid}"
            watchdog = cleanup.enter_context(_start(["/bin/sh", "-c", script], subprocess.PIPE))
            cleanup.callback(watchdog.kill)
        try:
            return process.wait(TIMEOUT_S)
        finally:
            if process.returncode is None:
                kill_tree(process.pid)
                process.wait()
                with suppress(ChildProcessError):  # Process 1 of a container inherits the orphans.
                    while True:
                        os.waitpid(-process.pid, 0)


def _start(words: list[str], stdin: int) -> subprocess.Popen[bytes]:
    quiet = subprocess.DEVNULL
    return subprocess.Popen(words, stdin=stdin, stdout=quiet, stderr=quiet, start_new_session=True)


CHECKS: dict[str, Callable[[str], Check]] = {
    "http": http_check,
    "tcp": tcp_check,
    "command": command_check,
}
