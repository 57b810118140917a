"""Searches the hosts for secrets that they do not need, or that the wrong user can access."""

from faults.lifecycle.site import Site
from testkit.hosts.host import Host

# The second line of a private key is specific to that key.
_SECRETS = """
cd petcd-tls
find . -name '*.pem' -o -name '*ca.key' | xargs awk '
  /BEGIN.*PRIVATE KEY/ { getline; getline; print FILENAME, $0 }'
find . -name backup.key -o -name root-password | xargs awk '/^[^#]/ { print FILENAME, $0 }'
"""
_SEARCH = """
secrets=$(cat)
find /etc /root /home /tmp /var /run /dev/shm /data /backup /opt /srv \
  -path /var/lib/dpkg -prune -o -type f -size -1024k -print0 2>/dev/null |
  xargs -0 grep -saoHF -e "$secrets" || :
journalctl -o cat | grep -aoHF --label=journal -e "$secrets" || :
"""
_AS_USER = "cd /; setpriv --reuid={0} --regid=$(id -g {0}) --init-groups"


def remember_secrets(site: Site) -> dict[str, set[str]]:
    """Adds the directory's secrets to `site.secrets`, and returns those of each of its files."""
    found: dict[str, set[str]] = {}
    for line in site.operator.run(_SECRETS).splitlines():
        path, secret = line.removeprefix("./").split(" ", 1)
        found.setdefault(path, set()).add(secret)
        site.secrets |= {secret, secret.encode().hex()}  # A rollback record is hexadecimal.
    return found


def problems(site: Site) -> list[str]:
    """A member's host may have only the current keys of that member, each in one file."""
    current, found = remember_secrets(site), []
    names = {host: name for name, host in site.members.items()}
    for host in (each for each in site.cluster.hosts.values() if each.is_up):
        needed = {
            f"/etc/etcd/{path.removeprefix('members/')}": secrets
            for path, secrets in current.items()
            if path.startswith(f"members/{names.get(host)}/") and "root-password" not in path
        }
        lines = host.run(_SEARCH, stdin="\n".join(site.secrets)).splitlines()
        matches = [line.rsplit(":", 1) for line in lines]
        if extra := {path for path, secret in matches if secret not in needed.get(path, ())}:
            found.append(f"needless secret: {host.name} has {sorted(extra)}")
        if host in names:
            assert matches, f"the search does not find the keys of {names[host]}"
            found += _access_problems(host, sorted(needed))
    return found


def _access_problems(host: Host, secret_paths: list[str]) -> list[str]:
    found = []
    script = f"{_AS_USER.format('nobody')} find {' '.join(secret_paths)} -readable"
    if paths := host.attempt(script).stdout.split():
        found.append(f"readable secret: every user of {host.name} can read {paths}")
    script = f"{_AS_USER.format('etcd')} find /etc/etcd -writable -o -user etcd"
    if paths := host.attempt(script).stdout.split():
        found.append(f"writable configuration: the service on {host.name} can change {paths}")
    return found
