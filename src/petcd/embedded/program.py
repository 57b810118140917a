"""An `etcd` program with the methods of `petcd.Server`, for `pytest --petcd-server=/path/to/etcd`.

What an embedded server does from inside is done from outside here: with processes, signals, and
requests like those of any client. What cannot be done so goes to `refuse`, which raises.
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
from typing import NoReturn, Self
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
# As long a test may wait for time to pass; more than that is refused.
WAIT_S_MAX = 10.0

Refuse = Callable[[str], NoReturn]


class ProgramClock:
    """See `petcd.embedded.server.Clock`."""

    def __init__(self, refuse: Refuse) -> None:
        self._refuse = refuse

    def advance(self, seconds: float) -> None:
        """Waits, unless that takes long."""
        if seconds > WAIT_S_MAX:
            self._refuse(f"an etcd program cannot be told that {seconds} s have passed")
        time.sleep(seconds)


class Process:
    """One member."""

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
        """Without waiting for it to serve."""
        environment = {k: v for k, v in os.environ.items() if not k.startswith("ETCD_")}
        with open(self._log, "ab") as log:
            self._process = subprocess.Popen(
                self._command, env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )

    def kill(self) -> None:
        """Nothing happens when it does not run."""
        if self._process is not None:
            self._process.kill()
            self._process.wait()
            self._process = None

    @property
    def is_running(self) -> bool:
        """Whether it was started, and has not ended."""
        return self._process is not None and self._process.poll() is None

    def wipe(self) -> None:
        """Nothing is left of its data."""
        shutil.rmtree(self.config.data_dir, ignore_errors=True)

    def send(self, number: signal.Signals) -> None:
        """To a process that runs."""
        if self._process is not None:
            self._process.send_signal(number)

    def check(self) -> None:
        """Raises ServerError when it has ended by itself."""
        if self._process is not None and self._process.poll() is not None:
            with open(self._log, encoding="utf-8", errors="replace") as log:
                last = [line for line in log if line.strip()][-1:]
            raise ServerError(f"{self.config.name} has ended: {''.join(last).strip()}")


class EtcdProgram:
    """See the module's text; for the methods see `petcd.Server`."""

    def __init__(self, program: str, options: Options, refuse: Refuse) -> None:
        self.clock = ProgramClock(refuse)
        self._options = options
        self._refuse = refuse
        self._is_closed = False
        self._folder = tempfile.TemporaryDirectory(prefix="petcd-etcd-")
        self._site = Site(replace(options, data_dir=self._folder.name), for_processes=True)
        self._processes = {
            config.name: Process(program, config, options.arguments)
            for config in self._site.configs
        }

    # -- start and end ------------------------------------------------------------------------

    def start(self) -> Self:
        """See `Server.start`."""
        try:
            self.restart()
            self._set_up_users()
        except BaseException:
            self.close()
            raise
        return self

    def close(self) -> None:
        """See `Server.close`."""
        self._is_closed = True
        for process in self._processes.values():
            process.kill()
        self._site.close()
        self._folder.cleanup()

    # -- where it is --------------------------------------------------------------------------

    @property
    def endpoints(self) -> list[str]:
        """See `Server.endpoints`."""
        return [config.listen_client_urls[0] for config in self._site.configs]

    @property
    def endpoint(self) -> str:
        """See `Server.endpoint`."""
        return self.endpoints[0]

    @property
    def port(self) -> int:
        """See `Server.port`."""
        return int(self.endpoint.rpartition(":")[2])

    @property
    def ca(self) -> str:
        """See `Server.ca`."""
        return self._site.ca

    @property
    def members(self) -> list[str]:
        """See `Server.members`."""
        return list(self._processes)

    def client(self) -> Client[str]:
        """See `Server.client`."""
        user, password = self._options.root
        tls = Tls(ca=self.ca) if self.ca else None
        return Client(self.endpoints, user=user, password=password, tls=tls)

    def leader(self) -> str:
        """See `Server.leader`."""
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
        raise ServerError("no member leads: most members must run")

    # -- faults -------------------------------------------------------------------------------

    def kill(self, *members: str) -> None:
        """See `Server.kill`."""
        for process in self._named(members):
            process.kill()

    def restart(self, *members: str) -> None:
        """See `Server.restart`."""
        named = self._named(members)
        for process in named:
            process.kill()
            process.start()
        alive = [process for process in self._processes.values() if process.is_running]
        if 2 * len(alive) > len(self._processes):
            for process in named:
                self._wait_for(process)

    def _wait_for(self, process: Process) -> None:
        """Until it serves clients."""
        until_s = time.monotonic() + START_S
        with self.client() as client:
            while time.monotonic() < until_s:
                process.check()
                with contextlib.suppress(ClientError):
                    url = process.config.listen_client_urls[0]
                    if client.maintenance.status(url, timeout=1.0).leader:
                        return
                time.sleep(POLL_INTERVAL_S)
        raise ServerError(f"{process.config.name} does not serve within {START_S:.0f} s")

    def pause(self, *members: str) -> None:
        """See `Server.pause`."""
        for process in self._named(members):
            process.send(signal.SIGSTOP)

    def resume(self, *members: str) -> None:
        """See `Server.resume`."""
        for process in self._named(members):
            process.send(signal.SIGCONT)

    def partition(self, *members: str) -> None:
        """Refused."""
        self._refuse("members of an etcd program cannot be cut off")

    def heal(self) -> None:
        """Nothing was cut."""

    def slow_disk(self, seconds: float, *members: str) -> None:
        """Refused."""
        self._refuse("the disk of an etcd program cannot be slowed down")

    def _named(self, names: tuple[str, ...]) -> list[Process]:
        if self._is_closed:
            raise ServerError("the server is closed: make a new one")
        wrong = [name for name in names if name not in self._processes]
        if wrong:
            raise ServerError(f"there is no member {wrong[0]!r}, but {', '.join(self._processes)}")
        return [self._processes[name] for name in names or self._processes]

    # -- contents -----------------------------------------------------------------------------

    def compact(self) -> int:
        """See `Server.compact`."""
        with self.client() as client:
            return _compact(client)

    def clear(self) -> None:
        """See `Server.clear`. It takes some milliseconds, or a new start where the test has left
        users that this does not know."""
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
        """It has keys of its own in etcd."""
        if "--enable-v2=true" not in self._options.arguments:
            return
        context = ssl.create_default_context(cafile=self.ca) if self.ca else None
        keys = f"{self.endpoint}/v2/keys"
        with urllib.request.urlopen(keys, timeout=5, context=context) as answer:
            nodes = json.load(answer)["node"].get("nodes", [])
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
    with contextlib.suppress(ClientError):  # it was done before
        client.compact(revision)
    return revision
