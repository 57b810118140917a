"""Runs an etcd binary behind the `petcd.Server` API, for `pytest --petcd-server=/path/to/etcd`.

Operations are implemented with processes, signals and ordinary client requests. An operation that
cannot be implemented that way calls the `skip` callback, which must raise. The pytest plugin passes
`pytest.skip`.
"""

import contextlib
import json
import os
import shutil
import signal
import ssl
import subprocess
import tempfile
import time
import urllib.request
from collections.abc import Callable, Iterable
from dataclasses import replace
from typing import Any, NoReturn, Self
from urllib.parse import quote

from petcd.client.blocking.client import Client
from petcd.client.errors import ClientError
from petcd.client.settings import Tls
from petcd.embedded.errors import ServerError
from petcd.embedded.options import Options
from petcd.embedded.site import Site
from petcd.server.config.settings import ServerConfig

START_S = 30.0
POLL_INTERVAL_S = 0.005
# The longest duration that `ProgramClock.advance` supports. It is limited because `advance` sleeps
# for the whole duration.
WAIT_S_MAX = 10.0

SkipTest = Callable[[str], NoReturn]


class ProgramClock:
    """The `server.clock` of an external etcd process. That clock cannot be moved forward, so
    `advance` sleeps for the requested duration instead."""

    def __init__(self, skip: SkipTest) -> None:
        self._skip = skip

    def advance(self, seconds: float) -> None:
        """Sleep for `seconds`, or skip the test if that exceeds `WAIT_S_MAX`."""
        if seconds > WAIT_S_MAX:
            self._skip(f"cannot advance the clock of an external etcd binary by {seconds} s")
        time.sleep(seconds)


class Process:
    """The etcd process of one member."""

    def __init__(self, program: str, config: ServerConfig, arguments: Iterable[str]) -> None:
        self.config = config
        self._log = f"{config.data_dir}.log"
        self._process: subprocess.Popen[bytes] | None = None
        client, peer = config.listen_client_urls[0], config.listen_peer_urls[0]
        self._command = [
            program,
            *arguments,
            *("--name", config.name, "--data-dir", config.data_dir),
            *("--listen-client-urls", client, "--advertise-client-urls", client),
            *("--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer),
            *("--initial-cluster", config.initial_cluster),
        ]
        if config.client_tls.cert_file:
            tls = config.client_tls
            self._command += ["--cert-file", tls.cert_file, "--key-file", tls.key_file]

    def start(self) -> None:
        """Start the process without waiting for it to serve clients."""
        environment = {k: v for k, v in os.environ.items() if not k.startswith("ETCD_")}
        with open(self._log, "ab") as log:
            self._process = subprocess.Popen(
                self._command, env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )

    def kill(self) -> None:
        """Kill the process and wait for it. Does nothing if it is not running."""
        if self._process is not None:
            self._process.kill()
            self._process.wait()
            self._process = None

    @property
    def is_running(self) -> bool:
        """Whether the process has been started and has not exited."""
        return self._process is not None and self._process.poll() is None

    def wipe(self) -> None:
        """Delete the member's data directory."""
        shutil.rmtree(self.config.data_dir, ignore_errors=True)

    def send(self, number: signal.Signals) -> None:
        """Send a signal to the process, if it has been started."""
        if self._process is not None:
            self._process.send_signal(number)

    def check(self) -> None:
        """Raise ServerError if the process has exited on its own.

        The error message quotes the last line of the process's log.
        """
        if self._process is not None and self._process.poll() is not None:
            with open(self._log, encoding="utf-8", errors="replace") as log:
                last = [line for line in log if line.strip()][-1:]
            raise ServerError(f"{self.config.name} has exited: {''.join(last).strip()}")


class EtcdProgram:
    """Runs a cluster of external etcd processes, and controls it through the same methods as
    `petcd.Server`."""

    def __init__(self, program: str, options: Options, skip: SkipTest) -> None:
        self.clock = ProgramClock(skip)
        self._options = options
        self._skip = skip
        self._is_closed = False
        self._folder = tempfile.TemporaryDirectory(prefix="petcd-etcd-")
        self._site = Site(replace(options, data_dir=self._folder.name), for_processes=True)
        self._processes = {
            config.name: Process(program, config, options.arguments)
            for config in self._site.configs
        }

    # -- starting and stopping ---------------------------------------------------------------------

    def start(self) -> Self:
        """Start all members, wait until they serve clients, and create the configured users."""
        try:
            self.restart()
            self._set_up_users()
        except BaseException:
            self.close()
            raise
        return self

    def close(self) -> None:
        """Kill all members and delete their data."""
        self._is_closed = True
        for process in self._processes.values():
            process.kill()
        self._site.close()
        self._folder.cleanup()

    # -- addresses ---------------------------------------------------------------------------------

    @property
    def endpoints(self) -> list[str]:
        """The client URLs of all members."""
        return [config.listen_client_urls[0] for config in self._site.configs]

    @property
    def endpoint(self) -> str:
        """The first member's client URL."""
        return self.endpoints[0]

    @property
    def port(self) -> int:
        """The first member's client port on 127.0.0.1."""
        return int(self.endpoint.rpartition(":")[2])

    @property
    def ca(self) -> str:
        """The path of the certificate that clients must trust, or `""` without TLS."""
        return self._site.ca

    @property
    def members(self) -> list[str]:
        """The names of all members, in the same order as `endpoints`."""
        return list(self._processes)

    def client(self, **options: Any) -> Client[Any]:
        """Create a client for all members. `options` are the keyword arguments of `Client`.

        By default, the client trusts `ca`, and logs in as `root` if the server has users.
        """
        if not options.get("user") and not options.get("password"):
            options["user"], options["password"] = self._options.root
        options["tls"] = options.get("tls") or (Tls(ca=self.ca) if self.ca else None)
        return Client(self.endpoints, **options)

    def leader(self) -> str:
        """Poll the members until one reports that it is the leader, and return its name."""
        names = dict(zip(self.endpoints, self.members, strict=True))
        until_s = time.monotonic() + START_S
        with self.client() as client:
            while time.monotonic() < until_s:
                for endpoint, name in names.items():
                    with contextlib.suppress(ClientError):
                        status = client.maintenance.status(endpoint, timeout=1.0)
                        if status.leader == status.member_id:
                            return name
                time.sleep(POLL_INTERVAL_S)
        raise ServerError("no leader: a majority of the members must be running")

    # -- faults -------------------------------------------------------------------------------

    def kill(self, *members: str) -> None:
        """Kill the named members, or all members, with SIGKILL."""
        for process in self._named(members):
            process.kill()

    def restart(self, *members: str) -> None:
        """Restart the named members, or all members if no name is given.

        If a majority of the members is then running, wait until each restarted member reports a
        leader.
        """
        named = self._named(members)
        for process in named:
            process.kill()
            process.start()
        alive = [process for process in self._processes.values() if process.is_running]
        if 2 * len(alive) > len(self._processes):
            for process in named:
                self._wait_for(process)

    def _wait_for(self, process: Process) -> None:
        """Wait until the member reports a leader."""
        until_s = time.monotonic() + START_S
        with self.client() as client:
            while time.monotonic() < until_s:
                process.check()
                with contextlib.suppress(ClientError):
                    url = process.config.listen_client_urls[0]
                    if client.maintenance.status(url, timeout=1.0).leader:
                        return
                time.sleep(POLL_INTERVAL_S)
        raise ServerError(f"{process.config.name} did not become ready within {START_S:.0f} s")

    def pause(self, *members: str) -> None:
        """Send SIGSTOP to the named members, or to all members."""
        for process in self._named(members):
            process.send(signal.SIGSTOP)

    def resume(self, *members: str) -> None:
        """Send SIGCONT to the named members, or to all members."""
        for process in self._named(members):
            process.send(signal.SIGCONT)

    def partition(self, *members: str) -> None:
        """Skip the test, because external processes cannot be partitioned."""
        self._skip("partition() is not supported with an external etcd binary")

    def heal(self) -> None:
        """Do nothing, because there are never any partitions."""

    def slow_disk(self, seconds: float, *members: str) -> None:
        """Skip the test, because the disk of an external process cannot be slowed down."""
        self._skip("slow_disk() is not supported with an external etcd binary")

    def _named(self, names: tuple[str, ...]) -> list[Process]:
        if self._is_closed:
            raise ServerError("the server is closed: create a new server")
        wrong = [name for name in names if name not in self._processes]
        if wrong:
            raise ServerError(
                f"there is no member {wrong[0]!r}; the members are {', '.join(self._processes)}"
            )
        return [self._processes[name] for name in names or self._processes]

    # -- contents -----------------------------------------------------------------------------

    def compact(self) -> int:
        """Compact all history, and return the current revision."""
        with self.client() as client:
            return _compact(client)

    def clear(self) -> None:
        """Remove all faults and data, normally in a few milliseconds.

        If a test has left authentication enabled with unknown credentials, the members are wiped
        and restarted instead.
        """
        self.resume()
        gone = [name for name, process in self._processes.items() if not process.is_running]
        if gone:
            self.restart(*gone)
        try:
            with self.client() as client:
                self._empty(client)
        except ClientError:
            self.kill()
            for process in self._processes.values():
                process.wipe()
            self.restart()
        self._set_up_users()

    def _empty(self, client: Client[str]) -> None:
        for alarm in client.maintenance.alarms():
            client.maintenance.disarm(alarm)
        if self._options.users:
            client.users.disable()
        for user in client.users.list():
            client.users.delete(user)
        for role in client.roles.list():
            client.roles.delete(role)
        for lease in client.leases.list():
            client.leases.revoke(lease)
        client.delete(prefix="")
        self._empty_v2()
        _compact(client)

    def _empty_v2(self) -> None:
        """Delete the v2 keys, which etcd stores separately from the v3 keys."""
        if "--enable-v2=true" not in self._options.arguments:
            return
        context = ssl.create_default_context(cafile=self.ca) if self.ca else None
        keys = f"{self.endpoint}/v2/keys"
        with urllib.request.urlopen(keys, timeout=5, context=context) as response:
            nodes = json.load(response)["node"].get("nodes", [])
        for node in nodes:
            url = f"{keys}{quote(node['key'])}?recursive=true"
            delete = urllib.request.Request(url, method="DELETE")
            with urllib.request.urlopen(delete, timeout=5, context=context):
                pass

    def _set_up_users(self) -> None:
        users = self._options.users
        if not users:
            return
        with self.client() as client:
            if client.users.enabled():
                return
            client.roles.add("root")
            for name, password in users.items():
                client.users.add(name, password)
            client.users.grant("root", "root")
            client.users.enable()


def _compact(client: Client[str]) -> int:
    revision = client.maintenance.status().revision
    with contextlib.suppress(ClientError):  # `compact` fails if the revision is already compacted.
        client.compact(revision)
    return revision
