"""Runs the member of an `installation` as the systemd service, without endangering its cluster.

The order of `install` matters: every check precedes the first change of the member's files, and a
member is restarted only if the other members keep their quorum.
"""

import contextlib
import fcntl
import hashlib
import json
import os
import pwd
import re
import socket
import subprocess
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import urlsplit

from petcd.client.blocking.client import Client
from petcd.client.errors import ClientError
from petcd.client.reports import Member
from petcd.client.settings import Tls
from petcd.server.config.disk_sizes import ADVICE, TOO_SMALL, DiskSizes
from petcd.storage.datadir import INSTALLED
from petcd.storage.files import replace_file
from petcd.storage.volumes import missing_backup_volume, missing_member_volume, mount_advice
from petcd.tools.cluster_files import installation
from petcd.tools.cluster_files.folder import ROOT_CERTIFICATE, read
from petcd.tools.cluster_files.installation import InstallError, Plan
from petcd.tools.cluster_files.installed import USER, Owner, make_owned
from petcd.tools.cluster_files.production import ROOT_PASSWORD
from petcd.tools.cluster_files.systemd_files import STATE_DIR, unit

UNIT_PATH = "/etc/systemd/system/etcd.service"
PACKAGE_DIR = "/usr/lib/petcd/"
START_TIMEOUT_S = 300.0
"""Covers the wait for a late volume, and the copy of a database of some gigabytes."""
_REQUEST_TIMEOUT_S = 3.0
_SETTLE_S = 6.0
"""For five seconds after a start, the cluster rejects membership changes, and some clients avoid
the member. The operator's next command must not run before that."""
_POLL_S = 0.25
_LOCK_PATH = "/run/petcd-install.lock"
_RENDERED_UNITS = ("d81ebd00dcdc2386",)
"""The `_digest` of the unit that `petcd render` of 0.4.0 wrote."""

Report = Callable[[str], None]


@contextlib.contextmanager
def exclusive() -> Iterator[None]:
    """Keep a second installation from running on this host at the same time."""
    with open(_LOCK_PATH, "wb") as file:
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise InstallError(
                "another petcd install is running; retry when it has ended"
            ) from None
        yield


def install(plan: Plan, program: str, report: Report, *, is_new_cluster: bool) -> None:
    """Write the files, and start or restart the member if necessary.

    `program` is the path of `etcd`. Raises ValueError and OSError.
    """
    name, is_running = plan.member.config.name, _state()["MainPID"] != "0"
    if is_running and not plan.is_update:
        raise InstallError(
            "etcd.service runs another member; if that member is no longer needed, run "
            "`systemctl stop etcd` first"
        )
    creates = is_new_cluster and not plan.member.has_data
    backup_dir = _check_volumes(plan, creates=creates)
    unit_text = _new_unit(plan, program)
    restarts = is_running and bool(plan.settings or unit_text or creates)
    others = _check_cluster(plan, restarts=restarts)
    _add_user()
    owner = plan.member.owner
    _check_program(program, owner)
    _make_directories(plan, backup_dir, owner)
    installation.write_files(plan, owner)
    installation.mark_data(plan, owner)
    for line in [*(f"wrote {path}" for path in plan.files), *plan.notes]:
        report(line)
    for shortfall in DiskSizes(plan.member.config).shortfalls():
        report(f"warning: {TOO_SMALL}: {shortfall}; {ADVICE}")
    if unit_text:
        _write_unit(plan, unit_text)
        report(f"wrote {UNIT_PATH}")
    _run("systemctl", "enable", "etcd")  # This command also reloads the units.
    if creates:
        _create_cluster(plan, program, owner)
        report("created the cluster")
    if restarts or not is_running:
        report(f"{'restarting' if restarts else 'starting'} {name}")
        _run("systemctl", "stop", "etcd")
        _run("systemctl", "start", "--no-block", "etcd")
    installation.record(plan)
    if not _await_member(plan, report, has_cluster=others, is_new_cluster=creates):
        hint = "" if plan.member.has_data else " (the last member of a new one needs --new-cluster)"
        report(f"{name} is running, and waits for its cluster{hint}")
        return
    time.sleep(_SETTLE_S if restarts or not is_running else 0)
    report(f"{name} is healthy; to connect this shell, run: . {plan.shell_path}")


# -- the cluster -----------------------------------------------------------------------------------


def _members_at(url: str, directory: str) -> list[Member]:
    """Return the member list if `url` serves clients with a quorum, and otherwise nothing."""
    pair = os.path.join(directory, ROOT_CERTIFICATE)
    with contextlib.suppress(ClientError, OSError, ValueError):
        tls = Tls(ca=os.path.join(directory, "ca.pem"), cert=pair, key=pair)
        with Client(url, tls=tls, timeout=_REQUEST_TIMEOUT_S) as client:
            return list(client.members.list())
    return []


def _serving(urls: Iterable[str], directory: str) -> dict[str, list[Member]]:
    wanted = [url for url in dict.fromkeys(urls) if _accepts_connections(url)]
    with ThreadPoolExecutor() as pool:
        found = zip(wanted, pool.map(lambda url: _members_at(url, directory), wanted), strict=True)
        return {url: members for url, members in found if members}


def _accepts_connections(url: str) -> bool:
    parts = urlsplit(url)
    with contextlib.suppress(OSError):
        socket.create_connection((parts.hostname, parts.port or 0), _REQUEST_TIMEOUT_S).close()
        return True
    return False


def _check_cluster(plan: Plan, *, restarts: bool) -> bool:
    """Refuse what would cost the cluster its quorum. Return whether any member serves clients."""
    config = plan.member.config
    own = config.advertise_client_urls[0]
    serving = _serving([own, *config.join.urls], plan.source)
    if plan.is_update and any(path.endswith(".pem") for path in plan.files):
        silent = [url for url in config.join.urls if url not in serving and url != own]
        if rejecting := _serving(silent, plan.place):
            raise InstallError(
                f"{', '.join(rejecting)} would reject the certificates in {plan.source}, which are "
                "outdated or skip a step of a CA rotation; use the current petcd init directory, "
                "or stop all members before you install the files"
            )
    if restarts and serving:  # A member that is too slow to respond may still be a needed voter.
        listed = next(iter(serving.values()))
        voters = [member for member in listed if not member.is_learner]
        urls_here = {own, *config.initial_advertise_peer_urls}
        others = [m for m in voters if urls_here.isdisjoint((*m.client_urls, *m.peer_urls))]
        urls = [url for member in others for url in member.client_urls[:1]]
        serving |= _serving([url for url in urls if url not in serving], plan.source)
        down = [m.name or m.peer_urls[0] for m in others if not set(m.client_urls) & set(serving)]
        if down and len(others) - len(down) <= len(voters) // 2:
            raise InstallError(
                f"a restart of {config.name} would cost the cluster its quorum, because "
                f"{', '.join(down)} is not serving; repair that first, or accept the outage with "
                "`systemctl stop etcd`, and repeat this command"
            )
    return bool(serving)


def _create_cluster(plan: Plan, program: str, owner: Owner) -> None:
    """Create the first member's data, if nothing shows that the cluster has existed before.

    With --bootstrap-expect, every other member must respond, and report that it is empty.
    """
    config = plan.member.config
    directory = config.backup.directory if config.backup else ""
    listing = _run("ls", directory, owner=owner).split() if directory else []
    if set(listing) - {"lost+found"}:
        raise InstallError(
            f"not creating an empty cluster, because {directory} already has a backup; repeat this "
            "command without --new-cluster to join the cluster, or restore the backup if all "
            "members are lost; for a really new cluster, move the backup away"
        )
    password = read(os.path.join(plan.source, ROOT_PASSWORD)).decode()
    expected = len({*config.join.urls, *config.advertise_client_urls[:1]})
    _run("systemctl", "stop", "etcd")
    try:
        _run(
            program,
            f"--config-file={plan.config_path}",
            "--bootstrap-only",
            f"--bootstrap-expect={expected}",
            owner=owner,
            variables={**plan.variables, "ETCD_ROOT_PASSWORD": password},
        )
    except InstallError as error:
        _run("systemctl", "start", "--no-block", "etcd")  # The member waits for a cluster to join.
        raise InstallError(
            f"{error}\nInstall all other members before you pass --new-cluster. If the cluster "
            "exists already, repeat this command without --new-cluster."
        ) from None


def _await_member(plan: Plan, report: Report, *, has_cluster: bool, is_new_cluster: bool) -> bool:
    """Wait until the member serves clients. Return False if it runs, but no cluster does."""
    config, status = plan.member.config, ""
    own, until_s = config.advertise_client_urls[0], time.monotonic() + START_TIMEOUT_S
    wanted = {own, *config.join.urls} if is_new_cluster else {own}
    while time.monotonic() < until_s:
        state = _state()
        if state["SubState"] in ("failed", "auto-restart", "dead") and not state["Job"]:
            log = _run("journalctl", "-u", "etcd", "-o", "cat", "-n", "8", "--no-pager")
            raise InstallError(f"{config.name} has exited; the end of its log is:\n{log}")
        if state["StatusText"] not in ("", status) and state["SubState"] != "running":
            report(f"  {(status := state['StatusText'])}")
        if not (has_cluster or is_new_cluster) and _accepts_connections(own):
            if not _members_at(own, plan.place):
                return False
            has_cluster = True
        serving = _serving(wanted, plan.place) if has_cluster or is_new_cluster else {}
        if set(serving) == wanted and state["SubState"] == "running":
            return True
        time.sleep(_POLL_S)
    raise InstallError(
        f"{', '.join(sorted(wanted))} did not serve clients within {START_TIMEOUT_S:g}s; the "
        "member keeps trying, and `systemctl status etcd` shows what it waits for"
    )


# -- the host --------------------------------------------------------------------------------------


def _run(*words: str, owner: Owner | None = None, variables: dict[str, str] | None = None) -> str:
    """Run a command, as `owner` if given, and return its output. Raises InstallError."""
    environment = {key: text for key, text in os.environ.items() if not key.startswith("ETCD")}
    done = subprocess.run(
        words,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        errors="replace",
        check=False,
        cwd="/",
        env=environment | (variables or {}),
        user=owner.uid if owner else None,
        group=owner.gid if owner else None,
        extra_groups=_groups(owner) if owner else None,
    )
    if done.returncode:
        reason = (done.stderr.strip().splitlines() or [f"exit code {done.returncode}"])[-1]
        with contextlib.suppress(ValueError, LookupError, TypeError):
            reason = json.loads(reason)["error"]  # from a log line of etcd
        raise InstallError(f"{os.path.basename(words[0])} failed: {reason}")
    return done.stdout.rstrip()


def _groups(owner: Owner) -> Sequence[int]:
    with contextlib.suppress(KeyError):
        return os.getgrouplist(pwd.getpwuid(owner.uid).pw_name, owner.gid)
    return []


def _state() -> dict[str, str]:
    names = ("MainPID", "SubState", "StatusText", "Job")
    lines = _run("systemctl", "show", "etcd", f"--property={','.join(names)}").splitlines()
    return dict.fromkeys(names, "") | dict(line.split("=", 1) for line in lines if "=" in line)


def _check_volumes(plan: Plan, *, creates: bool) -> str:
    """Return the backup directory, or "" if its volume is missing. Raises InstallError.

    Without its volume, the data would seem to be missing, and so would the backup that forbids a
    new cluster. An outage of the backup's volume must not prevent a renewal or a replacement.
    """
    member, backup = plan.member, plan.member.config.backup
    backup_volume = missing_backup_volume(backup.directory) if backup else ""
    volume = missing_member_volume(member.data_dir, member.wal_dir)
    if volume := volume or (backup_volume if creates else ""):
        raise InstallError(f"the volume at {volume} is not mounted; {mount_advice(volume)}")
    if backup_volume:
        plan.notes.append(f"no backup until {backup_volume} is mounted; then repeat this command")
    return backup.directory if backup and not backup_volume else ""


def _add_user() -> None:
    try:
        pwd.getpwnam(USER)
    except KeyError:
        _run("groupadd", "--force", "--system", USER)
        options = ("--home-dir", STATE_DIR.rstrip("/"), "--shell", "/usr/sbin/nologin")
        _run("useradd", "--system", "--gid", USER, "--no-create-home", *options, USER)


def _check_program(program: str, owner: Owner) -> None:
    try:
        _run(program, "--version", owner=owner)
    except (InstallError, OSError):
        raise InstallError(
            f"the user {USER} cannot run {program}; install petcd in a directory that all users "
            "can read, such as /opt/petcd"
        ) from None


def _make_directories(plan: Plan, backup_dir: str, owner: Owner) -> None:
    member = plan.member
    if backup_dir and not os.path.isdir(os.path.dirname(backup_dir)):
        raise InstallError(
            f"cannot create the backup directory {backup_dir}, because "
            f"{os.path.dirname(backup_dir)} does not exist; mount or create it first"
        )
    # With an own parent, the member can create its data directory again after a disk loss.
    make_owned(os.path.dirname(member.data_dir), owner)
    for path in filter(None, (member.data_dir, member.wal_dir, backup_dir)):
        # A network file system may deny root what it allows the member's user.
        with contextlib.suppress(PermissionError):
            make_owned(path, owner)
        try:
            _run("sh", "-c", 'mkdir -p -m 700 "$0" && test -w "$0" -a -r "$0"', path, owner=owner)
        except InstallError:
            raise InstallError(
                f"the user {USER} (ID {owner.uid}) cannot write to {path}; change its owner; a "
                "shared backup directory needs the same user ID on all hosts"
            ) from None


def _new_unit(plan: Plan, program: str) -> str:
    """Return the unit to write, or "" if the package has the unit or the operator has edited it."""
    if os.path.realpath(program).startswith(PACKAGE_DIR):
        return ""
    text = unit(program)
    if not os.path.exists(UNIT_PATH):
        return text
    found, record = read(UNIT_PATH).decode(), os.path.join(plan.place, INSTALLED, "etcd.service")
    if _digest(found) == _digest(text):
        return ""
    if _digest(found) in _RENDERED_UNITS or (
        os.path.exists(record) and read(record).decode() == found
    ):
        return text
    plan.notes.append(f"kept the edited {UNIT_PATH}; delete it to get the current unit")
    return ""


def _write_unit(plan: Plan, text: str) -> None:
    replace_file(UNIT_PATH, text.encode())
    os.chmod(UNIT_PATH, 0o644)
    os.makedirs(os.path.join(plan.place, INSTALLED), 0o700, exist_ok=True)
    replace_file(os.path.join(plan.place, INSTALLED, "etcd.service"), text.encode())


def _digest(text: str) -> str:
    """Identify a unit, apart from the directory of its program."""
    neutral = re.sub(r"(?m)^ExecStart=\S*/etcd$", "", text)
    return hashlib.sha256(neutral.encode()).hexdigest()[:16]
