"""Sends status notifications to systemd (sd_notify), for units with `Type=notify`.

    READY=1      the process is serving, so dependent units may start
    STATUS=...   what the process does or waits for, or why it exits; `systemctl status` shows it
    STOPPING=1   the process is shutting down
    WATCHDOG=1   the process is alive; sent every half of the unit's WatchdogSec

If systemd did not start the process, `NOTIFY_SOCKET` is not set and notifications are silently
dropped. A failed delivery is reported to the caller and does not stop the service.

Source: the manual pages sd_notify(3) and sd_watchdog_enabled(3).
"""

import os
import socket
from collections.abc import Mapping
from contextlib import suppress

READY = "READY=1"
STOPPING = "STOPPING=1"
ALIVE = "WATCHDOG=1"
_STATUS_BYTES_MAX = 2000  # systemd ignores a notification of 4 KiB or more


class Notifier:
    """Notifies the service manager that started this process, if there is one."""

    def __init__(self, environment: Mapping[str, str]) -> None:
        self.address = environment.get("NOTIFY_SOCKET", "")
        self.watchdog_s = _watchdog_s(environment)
        self._status = ""

    def send(self, state: str) -> None:
        """Send one notification. Raises OSError if the service manager is unreachable."""
        if not self.address:
            return
        # A leading @ denotes an abstract socket, whose real name starts with a zero byte.
        address = "\0" + self.address[1:] if self.address[0] == "@" else self.address
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_CLOEXEC) as sock:
            sock.sendto(state.encode(), address)

    def set_status(self, text: str) -> None:
        """Send the status if it has changed. The next call repeats a failed delivery."""
        if text != self._status:
            line = " ".join(text.split()).encode(errors="replace")[:_STATUS_BYTES_MAX]
            with suppress(OSError):
                self.send(f"STATUS={line.decode(errors='ignore')}")
                self._status = text


def _watchdog_s(environment: Mapping[str, str]) -> float:
    """Return the seconds between watchdog notifications, or 0 if the watchdog is disabled."""
    limit_us = environment.get("WATCHDOG_USEC", "")
    of_process = environment.get("WATCHDOG_PID", "")
    if not limit_us.isdigit() or of_process not in ("", str(os.getpid())):
        return 0.0
    return int(limit_us) / 2e6
