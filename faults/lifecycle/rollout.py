"""A running `petcd apply`, and the ways in which it is interrupted."""

import re
import subprocess
import threading
import time
from collections.abc import Iterator

from faults.lifecycle.site import SSH_ONLY_GID, Site
from testkit.hosts.host import Host

_TIMEOUT_S = 1200.0  # Ends a hang. On a busy machine, an upgrade takes minutes for each host.
_STEP = re.compile(r"==> | {4}(starting|restarting|created|removed) ")
"""Matches the line that begins a step, and the lines that divide a step on its host."""
_KILL_INSTALLATION = """
pids=$(find /proc/[0-9]*/fd -lname /run/petcd-install.lock 2>/dev/null | cut -d/ -f3) || :
kill -KILL $pids
"""


class Rollout:
    """A `petcd apply` command on the admin machine. It can connect only to port 22."""

    def __init__(self, site: Site, command: str) -> None:
        site.note(f"{site.operator.name}$ {command}")
        self.output = ""
        self._site = site
        wrappers = f"setsid setpriv --regid={SSH_ONLY_GID} --clear-groups env --default-signal"
        self._process = subprocess.Popen(
            site.operator.command(f"echo $$; exec {wrappers} {command} 2>&1"),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            text=True,
        )
        assert self._process.stdout
        self._lines = self._process.stdout
        self._pid = int(self._lines.readline())
        self._timer = threading.Timer(_TIMEOUT_S, self.signal, ["KILL"])
        self._timer.daemon = True
        self._timer.start()

    def steps(self) -> Iterator[str]:
        """Yields each step's title and progress line when the line is printed."""
        title = ""
        for line in self._lines:
            title = line if line.startswith("==> ") else title
            self.output += line
            self._site.note(f"  {line.rstrip()}")
            if _STEP.match(line):
                yield title + line

    def wait(self) -> int:
        """Reads the remaining output, and returns the exit code."""
        if self._lines.closed:
            return self._process.wait()
        with self._process:
            list(self.steps())
        self._timer.cancel()
        self._site.note(f"exit code {self._process.returncode}")
        assert "Traceback" not in self.output, self.output
        return self._process.returncode

    def signal(self, name: str) -> None:
        """Signals the command and its ssh processes, as a terminal does."""
        self._site.attempt(self._site.operator, f"kill -{name} -- -{self._pid}")

    def interrupt(self, host: Host | None) -> None:
        """Ends the current step at a random moment. `host` is the step's host, if it has one."""
        site = self._site
        kinds = ["INT", "KILL", "connection", *["installation", "power"] * bool(host)]
        kind = site.rng.choice(kinds)
        time.sleep(site.rng.choice([0, site.rng.uniform(0, 2)]))
        site.note(f"interruption: {kind}")
        if host and kind == "power":
            host.power_off()
            host.power_on()
        elif host and kind == "installation":
            site.attempt(host, _KILL_INSTALLATION)
        elif kind == "connection":
            site.attempt(site.operator, f"kill -KILL $(ps -o pid= --ppid {self._pid})")
        else:
            self.signal(kind)
