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

PYTHON = f"python{sys.version_info.major}.{sys.version_info.minor}"
RELEASES = {"python3.11": "bookworm", "python3.13": "trixie"}  # a petcd package needs its Python
MIRROR = "http://deb.debian.org/debian"
ENVIRONMENT = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "DEBIAN_FRONTEND": "noninteractive"}
DEBIAN_ETCD = "/usr/src/debian-etcd"
"""The directory on each host with Debian's etcd-server and etcd-client packages."""

_PACKAGES = (
    *("systemd", "systemd-sysv", "dbus", "python3", "iproute2", "procps", "curl", "sudo"),
    *("openssh-server", "openssh-client"),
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

mkdir -p /root/.ssh /.disks {DEBIAN_ETCD}
ssh-keygen -q -t ed25519 -N '' -f /root/.ssh/id_ed25519
cp /root/.ssh/id_ed25519.pub /root/.ssh/authorized_keys
rm /etc/ssh/ssh_host_*  # Each machine creates its own key at its first boot.
printf '%s\\n' 'StrictHostKeyChecking accept-new' 'LogLevel ERROR' > /root/.ssh/config
sed -i /pam_loginuid/d /etc/pam.d/sshd  # needs a capability that the hosts lack
echo force-unsafe-io > /etc/dpkg/dpkg.cfg.d/no-fsync

cd {DEBIAN_ETCD}
apt-get -qq download etcd-server etcd-client
apt-get clean
: > /etc/resolv.conf
"""
_INSTALL = """
umask 022; cd "$0"; mkdir files work root
mount -t overlay none -o "lowerdir=$1,upperdir=files,workdir=work" root
cp "$2" root/package.deb; chroot root dpkg --install /package.deb; rm root/package.deb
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
    if PYTHON not in RELEASES:
        return f"real hosts need a Debian release's Python: run ./dev with {' or '.join(RELEASES)}"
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


def debootstrap(root: Path, release: str, *packages: str) -> None:
    """Installs a minimal Debian system and `packages` in `root`. Raises CommandFailed."""
    options = ["--variant=minbase", f"--include={','.join(packages)}"]
    _run_with_private_mounts("debootstrap", *options, release, str(root), MIRROR)


def _run_with_private_mounts(*command: str) -> None:
    """Even a failed command leaves no mounts behind, and even a killed caller no processes."""
    unshare = ("setpriv", "--pdeathsig=KILL", "unshare", "--mount-proc", "--pid", "--kill-child")
    ended = subprocess.run([*unshare, *command], env=ENVIRONMENT, capture_output=True, text=True)
    if ended.returncode:
        raise CommandFailed(f"{command[0]} failed: {(ended.stdout + ended.stderr)[-500:]}")


def base_image() -> Path:
    """Returns the image's root directory. Concurrent callers wait for one build."""
    release = RELEASES[PYTHON]
    digest = hashlib.sha256(f"{_PACKAGES}{_CUSTOMIZE}".encode()).hexdigest()[:8]
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
    directory = cache / "petcd" / f"hosts-{release}-{digest}"
    directory.parent.mkdir(parents=True, exist_ok=True)
    with open(f"{directory}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not directory.exists():
            partial = Path(f"{directory}.partial")
            shutil.rmtree(partial, ignore_errors=True)
            partial.mkdir(mode=0o700)  # The image has setuid programs and private keys.
            debootstrap(partial / "root", release, *_PACKAGES)
            _run_with_private_mounts("chroot", str(partial / "root"), "bash", "-ec", _CUSTOMIZE)
            partial.rename(directory)
    return directory / "root"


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
            _run_with_private_mounts("sh", "-ec", _INSTALL, str(partial), str(base), str(deb))
            partial.rename(directory)
    return directory / "files"


if __name__ == "__main__":
    print(machine_obstacle() or missing_tools() or base_image())
