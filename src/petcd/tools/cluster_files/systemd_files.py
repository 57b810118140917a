"""Generates the files that run a member as a systemd service.

    DIR/etcd.service        the unit                     -> /etc/systemd/system/
    DIR/etcd.sysusers       the user it runs as          -> /etc/sysusers.d/etcd.conf
    DIR/etcd.conf           the member's settings        -> /etc/etcd/
    DIR/NAME/etcd.conf      one per member if there are several, instead of DIR/etcd.conf

Settings are `ETCD_*` variables. A setting that keeps its default is written as a comment, generated
from the server's flag table. Nothing outside DIR is changed.
"""

import os
from collections.abc import Sequence

from petcd.server.config.flag import Flag as ServerFlag
from petcd.server.config.flag import Support
from petcd.server.config.flag_table import SECTIONS
from petcd.storage.volumes import USED_VOLUMES_DIR
from petcd.tools.cluster_files.addresses import MemberAddress

STATE_DIR = "/var/lib/etcd/"
CONFIG_FILE = "/etc/etcd/etcd.conf"
CONFIG_MODE = 0o600
"""The environment file can hold passwords. systemd reads it as root, not as the service's user."""
UNITS_DIR = "/etc/systemd/system/"
PACKAGE_CACHE_DIR = "/var/cache/petcd-packages"
VOLUMES_UNIT = "etcd-volumes.service"
VOLUME_UNIT_PATHS = (UNITS_DIR + VOLUMES_UNIT, UNITS_DIR + "etcd.service.d/00-volumes.conf")
PERMANENT_EXIT_CODE = 78
"""A member's exit code under systemd after an error that a restart cannot cure (`EX_CONFIG`)."""
_PURGE_GUARD = '[ "$1" != purge ] || exit 0 # added by petcd, which uses /var/lib/etcd'
GUARD_DATA = f"""\
for package in etcd etcd-server; do
    script="$DPKG_ROOT/var/lib/dpkg/info/$package.postrm"
    if [ -e "$script" ] && ! grep -qxF '{_PURGE_GUARD}' "$script"; then
        sed -i '1a {_PURGE_GUARD}' "$script"
    fi
done"""
"""A shell script that makes a purge of Debian's etcd packages delete only their own files.

dpkg keeps a removed package's `postrm` script for a later purge, such as `apt purge '~c'`. That
script would delete STATE_DIR, the user and the link that starts etcd.service at boot. dpkg has no
interface to disable a script. Installing Debian's package again restores the original.
"""
# Data, backups, logs and sockets can be in any directory that the user may write, so these settings
# omit ProtectSystem=strict, ProtectHome, PrivateTmp and RemoveIPC. Metrics read /proc/stat, which
# ProcSubset would hide. pyOpenSSL fails under MemoryDenyWriteExecute.
HARDENING = {
    "NoNewPrivileges": "yes",
    "CapabilityBoundingSet": "CAP_NET_BIND_SERVICE",  # granted only by AmbientCapabilities
    "ProtectSystem": "yes",
    "ReadWritePaths": "-/usr/local",
    "PrivateDevices": "yes",
    "ProtectClock": "yes",
    "ProtectControlGroups": "yes",
    "ProtectHostname": "yes",
    "ProtectKernelLogs": "yes",
    "ProtectKernelModules": "yes",
    "ProtectKernelTunables": "yes",
    "ProtectProc": "invisible",
    "LockPersonality": "yes",
    "RestrictAddressFamilies": "AF_INET AF_INET6 AF_UNIX AF_NETLINK",  # getaddrinfo uses netlink
    "RestrictNamespaces": "yes",
    "RestrictRealtime": "yes",
    "RestrictSUIDSGID": "yes",
    "SystemCallArchitectures": "native",
    "SystemCallFilter": "@system-service",
    "SystemCallErrorNumber": "EPERM",  # a denied call fails, instead of killing the member
}


def unit(program: str) -> str:
    """Return the systemd unit that runs `program`."""
    hardening = "\n".join(f"{name}={value}" for name, value in HARDENING.items())
    return f"""[Unit]
Description=Etcd Server
Documentation=https://etcd.io/docs/
After=network-online.target local-fs.target remote-fs.target time-sync.target
Wants=network-online.target
# These are the default dependencies, except that multi-user.target does not wait for a quorum.
DefaultDependencies=no
Requires=sysinit.target
After=sysinit.target basic.target
Conflicts=shutdown.target
Before=shutdown.target

[Service]
Type=notify
User=etcd
StateDirectory=etcd {os.path.basename(USED_VOLUMES_DIR)}
WorkingDirectory={STATE_DIR}
EnvironmentFile=-{CONFIG_FILE}
ExecStart={program}
# Not `always`: a member that was removed from its cluster exits with 0 and must not restart.
Restart=on-failure
RestartSec=10s
# The exit code for an error that a restart cannot cure, such as an invalid setting.
RestartPreventExitStatus={PERMANENT_EXIT_CODE}
# systemd would take this signal for a clean stop if it arrives before the member handles signals.
RestartForceExitStatus=SIGHUP
# The member waits for its volumes and for a quorum, which can take any time.
TimeoutStartSec=infinity
LimitNOFILE=65536

# These restrictions also apply to the --backup-hook command, which therefore cannot use sudo.
{hardening}

[Install]
WantedBy=multi-user.target
"""


def volume_units(mounts: Sequence[str]) -> tuple[str, str]:
    """Return the files of VOLUME_UNIT_PATHS, with which the member stops before these mount units.

    local-fs.target does not order a `nofail` volume. `After=` in etcd.service would also delay the
    start, without a status, and for a backup volume that the member can do without. A second unit
    therefore has the order, and starts without waiting. systemd ignores a missing mount unit.
    """
    after = "\n".join(f"After={name}" for name in mounts)
    order = f"""# Written by petcd install.
[Unit]
Description=Stop etcd before its volumes are unmounted
Before=etcd.service
{after}

[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/bin/true
"""
    start = f"/bin/systemctl start --no-block --job-mode=ignore-dependencies {VOLUMES_UNIT}"
    return order, f"# Written by petcd install.\n[Service]\nExecStartPre=-+{start}\n"


def sysusers() -> str:
    """Return the systemd-sysusers entry for the etcd user."""
    return f'u etcd - "etcd member" {STATE_DIR.rstrip("/")}\n'


def environment_file(
    place: MemberAddress, members: Sequence[MemberAddress], data_dir: str, token: str
) -> str:
    """Return the text of one member's environment file (`etcd.conf`).

    `place` holds that member's name and addresses, and `members` lists all members of the new
    cluster.
    """
    values = {
        "name": place.name,
        "data-dir": data_dir,
        "listen-peer-urls": place.listen_url(place.peer_port),
        "listen-client-urls": place.listen_client_urls,
        "initial-advertise-peer-urls": place.peer_url,
        "advertise-client-urls": place.client_url,
        "initial-cluster": ",".join(f"{each.name}={each.peer_url}" for each in members),
        "initial-cluster-token": token,
        "initial-cluster-state": "new",
    }
    parts = [
        '# Settings of an etcd member, read by systemd: VARIABLE="value".\n'
        "# Every etcd flag has a variable. Commented lines show the default values.\n"
    ]
    for title, flags in SECTIONS:
        lines = [_line(flag, values) for flag in flags if flag.support is Support.USED]
        if lines:
            parts.append(f"\n# [{title}]\n" + "".join(lines))
    return "".join(parts)


def _line(flag: ServerFlag, values: dict[str, str]) -> str:
    if flag.name in ("version", "config-file"):
        return ""
    if flag.name in values:
        return f'{flag.variable}="{values[flag.name]}"\n'
    quote = "'" if '"' in flag.default else '"'
    return f"#{flag.variable}={quote}{flag.default}{quote}\n"


def render(
    directory: str, members: Sequence[MemberAddress], program: str, data_dir: str, token: str
) -> list[str]:
    """Write the systemd unit, the sysusers entry and each member's environment file into
    `directory`.

    Returns the paths of the written files. Raises OSError.
    """
    texts = {"etcd.service": unit(program), "etcd.sysusers": sysusers()}
    for place in members:
        name = os.path.join(place.name, "etcd.conf") if len(members) > 1 else "etcd.conf"
        texts[name] = environment_file(place, members, data_dir, token)
    paths = []
    for name, text in texts.items():
        path = os.path.join(directory, name)
        os.makedirs(os.path.dirname(path) or ".", exist_ok=True)
        with open(path, "w", encoding="utf-8") as file:
            if name.endswith("etcd.conf"):
                os.chmod(path, CONFIG_MODE)
            file.write(text)
        paths.append(path)
    return paths
