"""Reads each member's systemd unit, its journal and its host's setup over SSH.

A member cannot report that its program does not run at all, or that it was killed, and no peer
receives its notice if all members fail alike. No rule judges a host's setup: a value is shown if
all other hosts agree on another value.

The member list chooses the hosts, so SSH connects only to hosts whose key it knows, forwards
nothing, and runs a constant command. The result is only shown: no advice depends on it.
"""

import asyncio
import json
import re
from collections import defaultdict
from collections.abc import Iterable
from contextlib import suppress
from datetime import datetime
from pathlib import Path
from subprocess import PIPE, Popen, TimeoutExpired

from petcd.base.go_text.redaction import redact_urls
from petcd.base.process_trees import kill_tree
from petcd.base.ssh_config import connect_timeout_s, read_ssh_config
from petcd.doctor.survey import Survey

CONNECT_TIMEOUT_S = 20  # unless the user's configuration has one
RUN_TIMEOUT_S = 20  # An overloaded host is slow, and its output shows the cause.
LINES_MAX = 4
LINE_CHARACTERS_MAX = 300
_OPTIONS = "BatchMode=yes StrictHostKeyChecking=yes ClearAllForwardings=yes RemoteCommand=none"
_HOST = re.compile(r"[\w:][\w.:-]*", re.ASCII)
_JOURNAL = "journalctl -qb -u etcd -n 500 -o cat"
# Without the right group, journalctl succeeds but shows nothing. sudo must not ask for a password.
_PRINT_JOURNAL = f'echo; {{ [ "$(id -u)" != 0 ] && sudo -n {_JOURNAL}; }} || {_JOURNAL}'
_ROUTINE = re.compile(
    r"Start(ed|ing) |Stopp(ed|ing) |Failed to start|Consumed|Scheduled|Deactivated|Succeeded|\s|$"
    r"|Sending signal|a peer has stopped"
)
# systemd quotes an invalid line, even with a password.
_ASSIGNMENT = re.compile(r"(environment assignment|ETCD\w+=|(?i:ignoring).*?\w=).*")
_SHOWS_ERROR = re.compile(r"connection|peer|prober")  # Other errors may quote a hook or a token.
_START = "petcd doctor\n"  # A shell's startup files may print text before this line.


async def read_hosts(user: str, survey: Survey) -> None:
    """Set each member's `unit` and `host_differences`."""
    hosts = {each: each.host.strip("[]") for each in survey.members + survey.strays}
    names = list(dict.fromkeys(hosts.values()))
    results = await asyncio.gather(*(asyncio.to_thread(_run, user, name) for name in names))
    outputs = dict(zip(names, results, strict=True))
    read = {name: text for name, text in outputs.items() if "ActiveState=" in text}
    for each, name in hosts.items():
        if name not in read:
            each.unit = f"cannot read the unit on {name or 'its host'}: {outputs[name]}"
            continue
        is_shared = [hosts[member] for member in survey.members].count(name) > 1
        whose = ", which has several members" if is_shared else ""
        each.unit = f"on {name}{whose}, {describe_unit(read[name])}"
        others = {hosts[member] for member in survey.members} & read.keys() - {name}
        if found := differences(read[name], (read[other] for other in others)):
            each.host_differences = f"{name} differs from the other hosts ({found})"


def read_script(name: str) -> str:
    """Return a shell script of this package."""
    return Path(__file__).with_name(name).read_text(encoding="utf-8")


def _run(user: str, host: str) -> str:
    """Return the output of the scripts, or why they have failed."""
    if not _HOST.fullmatch(host):
        return "the address is unknown"
    connect_s = connect_timeout_s(read_ssh_config(host, user), CONNECT_TIMEOUT_S)
    timeout_s = max(connect_s, CONNECT_TIMEOUT_S) + RUN_TIMEOUT_S
    options = [*_OPTIONS.split(), f"ConnectTimeout={connect_s}"]
    command = ["ssh", "-axT", *(f"-o{option}" for option in options), "-l", user, host, "sh"]
    facts = read_script("host_unit.sh") + read_script("host_setup.sh")
    script = f"echo {_START}{facts}{_PRINT_JOURNAL}".encode()
    try:
        with Popen(command, stdin=PIPE, stdout=PIPE, stderr=PIPE) as ssh:
            try:
                streams = ssh.communicate(script, timeout_s)
            finally:
                if ssh.returncode is None:
                    kill_tree(ssh.pid)  # including the user's ProxyCommand
    except TimeoutExpired:
        return f"SSH did not finish within {timeout_s}s"
    except OSError as error:
        return f"cannot run ssh: {error.strerror}"
    output, errors = (each.decode(errors="replace") for each in streams)
    if "ActiveState=" in output:
        return output.partition(_START)[2]
    if "IDENTIFICATION HAS CHANGED" in errors:
        return "the SSH host key has changed, as when another host has this address"
    # A forced command explains itself on stdout, and ssh adds two lines to a jump host's error.
    lines = errors.splitlines() if _START in output else (output + errors).splitlines()
    why = " ".join([line for line in lines if line][-3:])[-LINE_CHARACTERS_MAX:]
    is_silent = re.search(r"connect to host .* timed out", why)
    return f"the host is unreachable over SSH ({why})" if is_silent else why


def differences(output: str, others: Iterable[str]) -> str:
    """Return the values that only `output` has or lacks, where at least two `others` all agree."""
    own, *rest = map(_setup, (output, *others))
    if len(rest) < 2:
        return ""
    found = []
    for name in own | rest[0]:
        usual = rest[0][name]
        if own[name] != usual and all(each[name] == usual for each in rest):
            values = ", ".join(sorted(own[name] - usual or usual - own[name]))
            whose = "only the others have " if own[name] < usual else ""
            found.append(f"{whose}{name}: {values}"[:LINE_CHARACTERS_MAX])
    return "; ".join(found)


def _setup(output: str) -> dict[str, set[str]]:
    values = defaultdict(set)
    for name, value in re.findall(r"(?m)^([\w ]+): (.+)$", output.partition("\n\n")[0]):
        values[name].add(value.strip())
    return values


def describe_unit(output: str) -> str:
    """Summarize the output of the scripts. The unit's arguments may be secret, and are left out."""
    properties, _, journal = output.partition("\n\n")
    unit = dict(re.findall(r"(?m)^(\w+)=(.+)$", properties))
    if unit.get("LoadState") != "loaded":
        return f"systemd cannot load etcd.service ({unit.get('LoadState')})"
    states = (unit.get(key, "success") for key in ("SubState", "Result", "UnitFileState"))
    shown = ", ".join(each for each in states if each not in ("success", "enabled"))
    parts = [f"etcd.service is {unit.get('ActiveState')} ({shown})"]
    if "Job" in unit and unit.get("ActiveState") == "inactive":
        parts.append("its start waits for another unit (systemctl list-jobs)")
    labelled = _describe_runs(unit, journal)
    parts += [f"{label}: {text}" for label, text in labelled.items() if text]
    parts.append("" if journal else "the journal is empty, or this user may not read it")
    return redact_urls("; ".join(filter(None, parts)))


def _describe_runs(unit: dict[str, str], journal: str) -> dict[str, object]:
    """Return what is known about the current and the last process, by its label."""
    # A unit of the type `simple` logs only that it has started.
    runs = re.split(r"(?m)^Starting .*" if "Starting " in journal else r"(?m)^Started .*", journal)
    is_running = unit.get("SubState") in ("running", "start")
    ended = runs[-1]
    if is_running:
        has_restarted = unit.get("NRestarts") != "0" and len(runs) > 1
        ended = runs[-2] if has_restarted else ""
    since_s = int(unit.get("Since", 0))
    status = unit.get("StatusText", "").removeprefix("serving clients")
    last_lines = _last_lines(ended, "fatal", "panic")
    return {
        "its last status was": "" if status in last_lines else status,
        "its process is": unit.get("Process"),
        "it listens on": unit.get("Listen"),
        "its last run ended with": last_lines,
        "it has warned": is_running and _last_lines(runs[-1], "warn", "error", since_s=since_s),
        "ExecStart": "".join(re.findall(r"^\{ path=(\S+)", unit.get("ExecStart", ""))),
        "drop-ins": unit.get("DropInPaths"),
    }


def _last_lines(log: str, *levels: str, since_s: int = 0) -> str:
    """Return the last different messages that are plain text or have one of these levels."""
    lines: dict[str, str] = {}
    for line in log.partition("\ngoroutine ")[0].splitlines():  # Go prints the stack last.
        # A plain line has no time, and may continue a warning whose error is secret.
        message = text = "" if "warn" in levels else line.removeprefix("etcd.service: ")
        with suppress(ValueError, TypeError, KeyError, RecursionError):
            record = _record(line)
            message = str(record["msg"]) if record["level"] in levels else ""
            is_shown = "error" in record and ("fatal" in levels or _SHOWS_ERROR.search(message))
            text = f"{message}: {record['error']}" if is_shown else message
            if datetime.fromisoformat(record["ts"]).timestamp() < since_s:
                message = ""
        if not _ROUTINE.match(message):
            lines.pop(message, None)
            lines[message] = _ASSIGNMENT.sub(r"\1...", text)[:LINE_CHARACTERS_MAX]
    return " | ".join(list(lines.values())[-LINES_MAX:])


def _record(line: str) -> dict[str, str]:
    """Parse a line in either --log-format. Raises ValueError or TypeError for plain text."""
    if found := re.fullmatch(r"(\d\S+)\t(\w+)\t(?:\S+\t)*?([^\t]*)(?:\t(\{.*))?", line):
        return dict(json.loads(found[4] or "{}"), ts=found[1], level=found[2], msg=found[3])
    return dict(json.loads(line))
