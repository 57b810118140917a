"""The child process of a production `petcd.Server`: `python -m petcd.cli.supervised FD PID`.

The process runs a member as the `etcd` command does. `FD` is the control socket, and `PID` is the
ID of the application's process. `petcd.embedded.child_process` describes the protocol.

The member shuts down when the control socket ends, which also happens if the application is killed.
A fork of the application can keep that socket open, so the process also checks its parent's ID.
"""

import json
import os
import select
import signal
import socket
import sys
import threading
import time
from contextlib import suppress

from petcd.cli.etcd import permanent_objects

with permanent_objects():
    from petcd.cli.etcd_member import CORRUPTION_ADVICE, MemberProcess
    from petcd.cli.serving import serve
    from petcd.embedded.child_process import POLL_INTERVAL_S, READY
    from petcd.embedded.exits import REMOVED, START_ERRORS, STOP_S, Exit, failed_start
    from petcd.server.config.settings import load_config
    from petcd.server.observability.log import Logger
    from petcd.server.process.process_name import show_as_etcd
    from petcd.server.start.config_problems import report_problems
    from petcd.storage.errors import BackendCorrupt, WalCorrupt, WalNotFound


def stop_with_application(control: socket.socket, application_pid: int) -> None:
    """Wait until the application closes the server or exits, and then end this process."""
    poller = select.poll()
    poller.register(control, select.POLLIN)
    while os.getppid() == application_pid and not poller.poll(1000 * POLL_INTERVAL_S):
        pass
    os.kill(os.getpid(), signal.SIGTERM)
    time.sleep(STOP_S)
    os._exit(1)


def report(control: socket.socket, kind: str, why: str = "") -> None:
    """Send one line to the application, unless the application has exited."""
    with suppress(OSError):
        control.sendall(json.dumps([kind, why]).encode() + b"\n")


def run(control: socket.socket, arguments: list[str]) -> Exit | None:
    """Run the member. Return why it cannot run, or None after a requested shutdown."""
    try:
        config = load_config(arguments, {})
        log = Logger(
            level=config.log_level,
            style="json" if config.log_outputs == ("default",) else config.log_format,
            outputs=config.log_outputs,
            rotation=config.log_rotation,
        )
        log.write_in_thread()  # The application may be too busy to read the log.
        config = report_problems(config, log)
        member = MemberProcess(config, log)
        serve(member, log, lambda: report(control, READY))
    except (WalCorrupt, WalNotFound, BackendCorrupt) as error:
        return failed_start(error)._replace(why=f"{error}; {CORRUPTION_ADVICE}")
    except START_ERRORS as error:
        return failed_start(error)
    return REMOVED if member.is_removed else None


def main() -> None:
    """Run the member whose flags arrive on the control socket."""
    show_as_etcd(sys.argv[0], sys.orig_argv[1:])
    control = socket.socket(fileno=int(sys.argv[1]))
    control.set_inheritable(False)
    control.setblocking(True)
    # Blocked and ignored signals are inherited from the application.
    signal.pthread_sigmask(signal.SIG_SETMASK, [])
    for number in (signal.SIGTERM, signal.SIGCHLD):
        signal.signal(number, signal.SIG_DFL)
    with control.makefile("rb") as lines:
        line = lines.readline()
    if not line.endswith(b"\n"):  # The application has closed the server or exited already.
        return
    watched = (control, int(sys.argv[2]))
    threading.Thread(target=stop_with_application, args=watched, daemon=True).start()
    ended = run(control, json.loads(line))
    if ended is not None:
        report(control, *ended)


if __name__ == "__main__":
    main()
