"""The hosts of one run, their clock, and requests to their JSON gateways.

The process has one thread, because it forks the members. Every wait therefore calls `Site.tick`,
which runs the supervisors and receives responses.
"""

import json
import os
import select
import signal
import socket
import ssl
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

from faults.disasters.hosts import Host, spawn

TICK_S = 0.1
COMMAND_TIMEOUT_S = 20.0
# The clock runs at least at this share of real time, so that a busy loop cannot stop the clock.
CLOCK_RATE_MIN = 0.05
Json = dict[str, Any]


class Call:
    """A request in progress. `response` stays None if the request fails or times out."""

    def __init__(
        self, host: Host, request: bytes, deadline_s: float, tls: ssl.SSLContext | None
    ) -> None:
        self.response: Json | None = None
        self.deadline_s, self.is_done = deadline_s, False
        self.socket, self._unsent, self._received = socket.socket(), request, b""
        try:
            self.socket.settimeout(1.0)
            self.socket.connect(("127.0.0.1", host.port))
            self.socket.setblocking(False)
            if tls:
                self.socket = tls.wrap_socket(
                    self.socket, server_hostname="127.0.0.1", do_handshake_on_connect=False
                )
        except OSError:
            self.close()
        else:
            self.receive()

    def receive(self) -> None:
        """Continue the handshake, the request and the response as far as possible."""
        try:
            while self._unsent:
                self._unsent = self._unsent[self.socket.send(self._unsent) :]
            while chunk := self.socket.recv(1 << 20):
                self._received += chunk
        except BlockingIOError, ssl.SSLWantReadError:
            return
        except OSError:
            pass
        headers, _, body = self._received.partition(b"\r\n\r\n")
        if headers.split()[1:2] == [b"200"]:
            with suppress(ValueError):
                self.response = json.loads(body)
        self.close()

    def close(self) -> None:
        self.is_done = True
        self.socket.close()


class Site:
    """`now_s` excludes the time in which a process of the run waited for a CPU, so a busy machine
    extends every timeout."""

    def __init__(self, root: Path, logs: Path, binaries: str, count: int, is_secure: bool) -> None:
        self.root, self.logs, self.now_s, self.token = root, logs, 0.0, ""
        scheme = "https" if is_secure else "http"
        self.hosts = {n: Host(n, root, logs, binaries, scheme) for n in range(1, count + 1)}
        self._tls = ssl.create_default_context(cafile=logs / "ca.pem") if is_secure else None
        self._binaries = binaries
        self._calls: list[Call] = []
        self._command_pid = 0
        self._real_s = time.monotonic()
        self._delays_s: dict[int, float] = {}

    def say(self, text: str) -> None:
        print(f"{time.strftime('%H:%M:%S')} {self.now_s:5.1f} {text}", flush=True)

    def powered(self) -> list[Host]:
        return [host for host in self.hosts.values() if host.is_powered]

    def tick(self) -> None:
        for host in self.hosts.values():
            if description := host.supervise(self.now_s):
                self.say(f"  {description}")
        self._calls = [call for call in self._calls if not call.is_done]
        readable = select.select([call.socket for call in self._calls], [], [], TICK_S)[0]
        for call in self._calls:
            if call.socket in readable:
                call.receive()
            elif self.now_s > call.deadline_s:
                call.close()
        self._advance_clock()

    def _advance_clock(self) -> None:
        elapsed_s = time.monotonic() - self._real_s
        if elapsed_s < TICK_S:
            return
        pids = [os.getpid(), self._command_pid, *(host.pid for host in self.hosts.values())]
        delays_s = {pid: _run_queue_delay_s(pid) for pid in pids if pid}
        delay_s = max(each - self._delays_s.get(pid, 0.0) for pid, each in delays_s.items())
        self.now_s += max(elapsed_s - max(delay_s, 0.0), CLOCK_RATE_MIN * elapsed_s)
        self._real_s += elapsed_s
        self._delays_s = delays_s

    def wait(self, condition: Callable[[], object], timeout_s: float) -> bool:
        deadline_s = self.now_s + timeout_s
        while not (is_met := bool(condition())) and self.now_s < deadline_s:
            self.tick()
        return is_met

    def pause(self, duration_s: float) -> None:
        self.wait(lambda: False, duration_s)

    def send(self, host: Host, path: str, timeout_s: float, **body: object) -> Call:
        text = json.dumps(body)
        lines = [f"POST /v3/{path} HTTP/1.0", "Host: 127.0.0.1", f"Content-Length: {len(text)}"]
        lines += [f"Authorization: {self.token}"] if self.token else []
        request = "\r\n".join([*lines, "", text]).encode()
        self._calls.append(Call(host, request, self.now_s + timeout_s, self._tls))
        return self._calls[-1]

    def finish(self, *calls: Call) -> None:
        while not all(call.is_done for call in calls):
            self.tick()

    def call(self, host: Host, path: str, timeout_s: float = 3.0, **body: object) -> Json | None:
        self.finish(call := self.send(host, path, timeout_s, **body))
        return call.response

    def run(self, *words: str) -> bool:
        """Run `etcdctl` or `etcdutl`, and return whether the command succeeded."""
        pid = self._command_pid = spawn(self._binaries, list(words), self.logs / "commands.log")
        has_exited = os.WEXITED | os.WNOHANG | os.WNOWAIT
        if not self.wait(lambda: os.waitid(os.P_PID, pid, has_exited), COMMAND_TIMEOUT_S):
            os.kill(pid, signal.SIGKILL)
        self._command_pid = 0
        return not os.waitpid(pid, 0)[1]


def _run_queue_delay_s(pid: int) -> float:
    """Return how long the threads of a process have waited for a CPU in total."""
    total_ns = 0
    with suppress(OSError):
        for thread in os.listdir(f"/proc/{pid}/task"):
            with open(f"/proc/{pid}/task/{thread}/schedstat", "rb", buffering=0) as file:
                total_ns += int(file.read(100).split()[1])
    return total_ns / 1e9
