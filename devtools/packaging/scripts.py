"""The maintainer scripts that run when a package is installed, upgraded or removed.

    first installation   creates the user, but neither starts nor enables the service: bootstrap
                         settings are read only once, and an etcd data directory may already exist
    upgrade              restarts a running member, because Python imports some modules lazily
    removal              stops the member, and keeps its configuration and data

petcd does not start on an existing etcd data directory until the operator requests a take-over. Red
Hat's data directory is at the path that petcd's configuration uses. For Debian's etcd, the script
copies the settings, which lead petcd to that directory. GUARD_DATA runs before each
installation and upgrade, because apt may purge Debian's package in the same run.

The .deb creates etcd.conf from a template. If the file were a conffile, dpkg would stop at a
question whenever both the operator and a release had changed it. rpm never asks.

dpkg can run scripts for another root directory, which it passes in DPKG_ROOT. rpm has no such
variable. rpm passes the number of versions that will remain installed in $1: 1 on first
installation and 0 on final removal.
"""

from petcd.tools.cluster_files.systemd_files import (
    CONFIG_FILE,
    GUARD_DATA,
    PACKAGE_CACHE_DIR,
    VOLUME_UNIT_PATHS,
)

TEMPLATE_FILE = "/usr/share/petcd/etcd.conf"
DEBIAN_ETCD_FILE = "/etc/systemd/system/etcd.service.d/00-debian-etcd.conf"
FORGET = """\
    # A distribution's etcd that was removed leaves behind that it starts at boot. That would start
    # petcd now. An administrator's own unit stays as it is.
    if [ ! -e "$DPKG_ROOT/etc/systemd/system/etcd.service" ]; then
        rm -f "$DPKG_ROOT/etc/systemd/system/multi-user.target.wants/etcd.service"
    fi"""
# Debian's unit sets a name and a data directory, reads /etc/default/etcd and expands DAEMON_ARGS.
# With any of these missing, petcd would rename the member, or bootstrap an empty cluster next to
# the data. An administrator's drop-ins sort after this one, and so keep their precedence. dpkg
# rewrites a package's .list file on removal, so the newer file tells which package was here last.
KEEP_DEBIAN_SETTINGS = f"""\
    info="$DPKG_ROOT/var/lib/dpkg/info" units="$DPKG_ROOT/etc/systemd/system"
    settings="$DPKG_ROOT{CONFIG_FILE}"
    if [ -e "$info/etcd-server.list" ] && [ ! -e "$units/etcd.service" ] \\
        && ! [ "$info/petcd.list" -nt "$info/etcd-server.list" ]; then
        copy=$(
            echo "# The settings of Debian's etcd-server package, read by systemd."
            echo "# {TEMPLATE_FILE} lists all settings."
            for default in "ETCD_NAME=$(uname -n)" ETCD_DATA_DIR=/var/lib/etcd/default; do
                grep -rqsw --exclude={DEBIAN_ETCD_FILE.rpartition("/")[2]} "${{default%=*}}" \\
                    "$units/etcd.service.d" || echo "$default"
            done
            [ ! -e "$DPKG_ROOT/etc/default/etcd" ] || cat "$DPKG_ROOT/etc/default/etcd"
        )
        if [ -e "$settings" ] && [ "$(cat "$settings")" != "$copy" ]; then
            echo "petcd: cannot keep the settings of etcd-server, because {CONFIG_FILE}" >&2
            echo "petcd: exists. Put the member's settings into /etc/default/etcd, move" >&2
            echo "petcd: {CONFIG_FILE} away, and install petcd again." >&2
            exit 1
        fi
        mkdir -p "$units/etcd.service.d" "${{settings%/*}}"
        rm -f "$settings"  # The user etcd may own the directory, and have put a link here.
        (set -C && umask 077 && printf '%s\\n' "$copy" >"$settings")
        cat >"$DPKG_ROOT{DEBIAN_ETCD_FILE}" <<'END'
# Written when petcd replaced Debian's etcd-server package, whose unit had these settings.
[Service]
Environment=ETCD_NAME=%H ETCD_DATA_DIR=/var/lib/etcd/default
ExecStart=
ExecStart=/usr/bin/etcd $DAEMON_ARGS
END
        echo "petcd: copied the settings from /etc/default/etcd to {CONFIG_FILE};"
        echo "petcd: to convert etcd's data, add ETCD_TAKE_OVER=true to {CONFIG_FILE}"
    fi"""
MAKE_USER = """\
    if ! grep -qs '^etcd:' "$DPKG_ROOT/etc/passwd"; then
        groupadd --force --system ${DPKG_ROOT:+--prefix "$DPKG_ROOT"} etcd
        useradd --system --gid etcd --comment "etcd member" --home-dir /var/lib/etcd \\
            --no-create-home --shell /usr/sbin/nologin ${DPKG_ROOT:+--prefix "$DPKG_ROOT"} etcd
    fi"""
WELCOME = """\
    echo "petcd: for a production cluster, run petcd init and petcd apply on an admin machine"
    echo "petcd: or configure /etc/etcd/etcd.conf, then run: systemctl enable --now etcd\""""


def _systemctl(words: str) -> str:
    """Where systemd runs. What it refuses, such as a unit that is masked, does not stop dpkg."""
    there = '[ -z "$DPKG_ROOT" ] && [ -d /run/systemd/system ]'
    return f"if {there}; then systemctl {words} || :; fi"


RELOAD = _systemctl("daemon-reload")
# Not waited for: a member is ready when its cluster has a majority, which may need other upgrades.
RESTART = _systemctl("--no-block try-restart etcd.service")
STOP = _systemctl("--no-reload disable --now etcd.service")

DEB = {
    "preinst": f"""\
if [ "$1" = install ]; then
{KEEP_DEBIAN_SETTINGS}
{FORGET}
fi
{GUARD_DATA}""",
    "postinst": f"""\
if [ "$1" = configure ]; then
{MAKE_USER}
    {RELOAD}
    if [ -n "$2" ]; then
        {RESTART}
    else
        if [ ! -e "$DPKG_ROOT{CONFIG_FILE}" ]; then
            install -D -m 600 "$DPKG_ROOT{TEMPLATE_FILE}" "$DPKG_ROOT{CONFIG_FILE}"
        fi
    {WELCOME}
    fi
fi""",
    "prerm": f"""\
if [ "$1" = remove ]; then
    {STOP}
fi""",
    "postrm": f"""\
if [ "$1" = purge ]; then
    rm -f "$DPKG_ROOT{DEBIAN_ETCD_FILE}"
    rm -f "$DPKG_ROOT{VOLUME_UNIT_PATHS[0]}" "$DPKG_ROOT{VOLUME_UNIT_PATHS[1]}"
    rm -f "$DPKG_ROOT{CONFIG_FILE}"
    rm -rf "$DPKG_ROOT{PACKAGE_CACHE_DIR}"
fi
{RELOAD}
if [ "$1" = purge ] && [ -e "$DPKG_ROOT/var/lib/etcd" ]; then
    echo "petcd: the data in /var/lib/etcd was not deleted"
fi""",
}
RPM = {
    "pre": f"""\
if [ "$1" = 1 ]; then
{FORGET}
fi""",
    "post": f"""\
{MAKE_USER}
{RELOAD}
if [ "$1" = 1 ]; then
{WELCOME}
fi""",
    "preun": f"""\
if [ "$1" = 0 ]; then
    {STOP}
fi""",
    "postun": f"""\
{RELOAD}
if [ "$1" != 0 ]; then
    {RESTART}
fi""",
}
