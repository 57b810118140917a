"""Builds the Debian system that every host starts from. All checkouts share one cached image.

`python -m testkit.hosts.image` builds the image in advance, if this machine can run hosts.
"""

import fcntl
import hashlib
import os
import shutil
import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

RELEASE = "bookworm"
MIRROR = "http://deb.debian.org/debian"
ENVIRONMENT = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "DEBIAN_FRONTEND": "noninteractive"}
# The hosts have no Python and reach no mirror. These directories hold packages that are not
# installed, with their dependencies.
DEBIAN_ETCD = "/usr/src/debian-etcd"
DEBIAN_PYTHON = "/usr/src/debian-python"
DEBIAN_DNF = "/usr/src/debian-dnf"

_PACKAGES = (
    *("systemd", "systemd-sysv", "dbus", "iproute2", "procps", "curl", "sudo"),
    *("openssh-server", "openssh-client", "ca-certificates"),
)
_CUSTOMIZE = f"""
: > /etc/machine-id
# These units would touch the machine's kernel or disks, or need a console or the internet.
for unit in systemd-{{sysctl,modules-load,udevd,binfmt,timesyncd,pstore,random-seed}}.service \\
  {{console-getty,modprobe@}}.service {{fstrim,e2scrub_all,apt-daily{{,-upgrade}}}}.timer \\
  {{dev-hugepages,sys-kernel-{{config,debug,tracing}},sys-fs-fuse-connections}}.mount \\
  proc-sys-fs-binfmt_misc.automount e2scrub_reap.service; do
  ln -s /dev/null "/etc/systemd/system/$unit"
done

# The hosts have no block devices. A volume's mount waits for this unit as it would for a device.
cat > /etc/systemd/system/disk@.service <<'END'
[Unit]
DefaultDependencies=no
[Service]
Type=oneshot
TimeoutStartSec=90
ExecStart=sh -c 'while [ -e /.disks/%i.detached ]; do sleep 0.2; done'
END

mkdir -p /root/.ssh /.disks
ssh-keygen -q -t ed25519 -N '' -f /root/.ssh/id_ed25519
cp /root/.ssh/id_ed25519.pub /root/.ssh/authorized_keys
rm /etc/ssh/ssh_host_*  # Each machine creates its own key at its first boot.
printf '%s\\n' 'StrictHostKeyChecking accept-new' 'LogLevel ERROR' > /root/.ssh/config
sed -i /pam_loginuid/d /etc/pam.d/sshd  # needs a capability that the hosts lack
echo force-unsafe-io > /etc/dpkg/dpkg.cfg.d/no-fsync

download() {{
  mkdir -p "$1/partial"
  apt-get -qq install --download-only --no-install-recommends -o Dir::Cache::Archives="$@"
}}
download {DEBIAN_ETCD} etcd-server etcd-client
download {DEBIAN_PYTHON} python3
download {DEBIAN_DNF} dnf rpm
apt-get clean
: > /etc/resolv.conf
"""
_INSTALL = """
umask 022; cd "$0"; mkdir files work root
mount -t overlay none -o "lowerdir=$1,upperdir=files,workdir=work" root
cp "$2" root/package.deb; chroot root sh -ec "$3"; rm root/package.deb
"""


class CommandFailed(Exception):
    """A command exited with an error. The message has the command and its output."""


def missing_tools() -> str:
    """Returns a message that names the tools that hosts need and the machine lacks, or ""."""
    tools = ("debootstrap", "dpkg-deb", "findmnt", "ip", "nsenter", "setpriv", "unshare")
    missing = " ".join(tool for tool in tools if not shutil.which(tool))
    return missing and f"real hosts need these tools, which are not installed: {missing}"


def own_cgroup() -> Path | None:
    """Returns the directory of this process's cgroup, or None without cgroup v2."""
    mounts = [line.split() for line in Path("/proc/self/mounts").read_text().splitlines()]
    roots = [fields[1] for fields in mounts if fields[2] == "cgroup2"]
    _, found, path = Path("/proc/self/cgroup").read_text().rpartition("0::/")
    return Path(roots[0], path.strip()) if roots and found else None


def machine_obstacle() -> str:
    """Returns why this machine cannot run hosts even with all tools, or ""."""
    if sys.platform != "linux" or os.geteuid():
        return "real hosts need root on Linux"
    cgroup = own_cgroup()
    if cgroup is None or not os.access(cgroup, os.W_OK):
        return "real hosts need a writable cgroup v2 hierarchy"
    if missing_tools():
        return ""
    probe = (
        "ip link add br0 type bridge; ip link add type veth; mkdir a b c d; "
        "mount -t overlay none -o lowerdir=a,upperdir=b,workdir=c $PWD/d; mount -t cgroup2 none a"
    )
    unshare = ("unshare", "--net", "--mount", "--pid", "--cgroup", "--fork", "--mount-proc")
    with TemporaryDirectory() as directory:  # The hosts' disks are temporary directories too.
        command = [*unshare, "sh", "-ec", probe]
        ended = subprocess.run(command, cwd=directory, capture_output=True, text=True)
    return f"this machine cannot isolate hosts: {ended.stderr}" if ended.returncode else ""


def debootstrap(root: Path, *packages: str) -> None:
    """Installs a minimal Debian system and `packages` in `root`. Raises CommandFailed."""
    options = ["--variant=minbase", f"--include={','.join(packages)}"]
    _run_with_private_mounts("debootstrap", *options, RELEASE, str(root), MIRROR)


def _run_with_private_mounts(*command: str) -> None:
    """Even a failed command leaves no mounts behind, and even a killed caller no processes."""
    unshare = ("setpriv", "--pdeathsig=KILL", "unshare", "--mount-proc", "--pid", "--kill-child")
    ended = subprocess.run([*unshare, *command], env=ENVIRONMENT, capture_output=True, text=True)
    if ended.returncode:
        raise CommandFailed(f"{command[0]} failed: {(ended.stdout + ended.stderr)[-500:]}")


def base_image() -> Path:
    """Returns the image's root directory. Concurrent callers wait for one build."""
    digest = hashlib.sha256(f"{_PACKAGES}{_CUSTOMIZE}".encode()).hexdigest()[:8]
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
    directory = cache / "petcd" / f"hosts-{RELEASE}-{digest}"
    directory.parent.mkdir(parents=True, exist_ok=True)
    with open(f"{directory}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not directory.exists():
            partial = Path(f"{directory}.partial")
            shutil.rmtree(partial, ignore_errors=True)
            partial.mkdir(mode=0o700)  # The image has setuid programs and private keys.
            debootstrap(partial / "root", *_PACKAGES)
            _run_with_private_mounts("chroot", str(partial / "root"), "bash", "-ec", _CUSTOMIZE)
            partial.rename(directory)
    return directory / "root"


def installation_of(directory: str, packages: str) -> str:
    """Returns a host's command that installs Debian's `packages` from one of the directories."""
    options = f"--no-download --no-install-recommends -o Dir::Cache::Archives={directory}"
    return f"DEBIAN_FRONTEND=noninteractive apt-get -qq install {options} {packages}"


def package_installation(path: str) -> str:
    """Returns a host's command that installs a .deb. The previous release's also needs Python."""
    python = installation_of(DEBIAN_PYTHON, "python3")
    needs_python = f"dpkg-deb --field {path} Depends | grep -q python3"
    return f"if {needs_python}; then {python}; fi; dpkg --install {path}"


def package_layer(deb: Path) -> Path:
    """Returns the files that installing `deb` adds to the image. They are cached next to `deb`."""
    base = base_image()
    directory = deb.with_name(f"{deb.stem}.{base.parent.name}")
    with deb.open("rb") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not directory.exists():
            partial = Path(f"{directory}.partial")
            shutil.rmtree(partial, ignore_errors=True)
            partial.mkdir(mode=0o700)
            script = package_installation("/package.deb")
            _run_with_private_mounts("sh", "-ec", _INSTALL, *map(str, (partial, base, deb)), script)
            partial.rename(directory)
    return directory / "files"


if __name__ == "__main__":
    print(machine_obstacle() or missing_tools() or base_image())
