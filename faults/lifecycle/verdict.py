"""Checks a site for lost writes, an unhealthy cluster, lost settings and an unusable backup."""

import json
import re
import time

from faults.lifecycle import exposure
from faults.lifecycle.site import Site
from testkit.hosts.host import Host
from testkit.hosts.production import LOAD_PREFIX

BACKUP_LAG_S = 60.0
"""Covers a member's retry after its backup directory was missing."""
_ETCDCTL = "etcdctl --command-timeout=15s --dial-timeout=15s"
_RESTORED_KEYS = f"""
petcd backup verify >&2
rm -f restored.db; petcd backup restore --snapshot restored.db >&2
grep -ao '{LOAD_PREFIX}[0-9]\\{{19\\}}' restored.db
"""


def problems(site: Site, *, lag_s: float = BACKUP_LAG_S) -> list[str]:
    """Returns all that is wrong with a site whose load has stopped."""
    hosts = list(site.members.values())[: 1 if site.layout.has_shared_backup else None]
    return [
        *cluster_problems(site),
        *_health_problems(site),
        *(text for host in hosts for text in backup_problems(site, host, lag_s)),
    ]


def cluster_problems(site: Site) -> list[str]:
    """Compares the keys, the members and their hosts with the expected ones."""
    found = []
    if lost := site.cluster.lost_writes():
        found.append(f"lost writes: {len(lost)}, from {lost[0]} to {lost[-1]}")
    listed = json.loads(site.cluster.admin(f"{_ETCDCTL} member list -w json"))["members"]
    names = sorted(each.get("name", "") + " (learner)" * ("isLearner" in each) for each in listed)
    if names != sorted(site.members):
        found.append(f"wrong members: {names} instead of {sorted(site.members)}")
    for name in site.members:
        found += _host_problems(site, name)
    if site.is_production:
        found += [text for name in site.members for text in _rollout_problems(site, name)]
        found += exposure.problems(site)
    return found


def _health_problems(site: Site) -> list[str]:
    ended = site.cluster.attempt(f"{_ETCDCTL} endpoint health --cluster 2>&1")
    if ended.returncode:
        return [f"unhealthy: {ended.stdout}"]
    found = []
    hashes = json.loads(site.cluster.admin(f"{_ETCDCTL} endpoint hashkv --cluster -w json"))
    if len({each["HashKV"]["hash"] for each in hashes}) != 1:
        found.append(f"different data: {hashes}")
    if site.is_production and "Status: true" not in site.cluster.admin(f"{_ETCDCTL} auth status"):
        found.append("authentication is disabled")
    return found


def _host_problems(site: Site, name: str) -> list[str]:
    host, found = site.members[name], []
    if site.unit(name, "UnitFileState") != "enabled":
        found.append(f"not enabled: {name} would not start at boot")
    wanted = [f"{key}: {value}" for key, value in site.shared_settings.items()]
    for line in [*wanted, *site.settings.get(host.name, ())]:
        if line not in re.sub("['\"]", "", host.run(f"cat /etc/etcd/{name}/etcd.yaml")):
            found.append(f"lost setting: {name} lacks {line}")
    return found


def _rollout_problems(site: Site, name: str) -> list[str]:
    """Compares a host with the admin machine, without asking petcd for the differences."""
    host, found = site.members[name], []
    digests = "sha256sum *.pem backup.key"
    wanted = site.operator.run(f"cd petcd-tls/members/{name}; {digests}")
    if host.attempt(f"cd /etc/etcd/{name}; {digests}").stdout != wanted:
        found.append(f"wrong files: {name} has other keys or certificates than the directory")
    if not site.has_package(host):
        found.append(f"wrong package: {name} has another version than the admin machine")
    if site.quota:
        metrics = site.operator.attempt(site.curl(host, "metrics")).stdout
        quotas = re.findall(r"(?m)^etcd_server_quota_backend_bytes (\S+)", metrics)
        if list(map(float, quotas)) != [site.quota]:
            found.append(f"wrong quota: {name} runs with {quotas} instead of {site.quota}")
    return found


def backup_problems(site: Site, host: Host, lag_s: float = BACKUP_LAG_S) -> list[str]:
    """Verifies a host's backup, and restores it to a file that must have every write."""
    until_s, keys = time.monotonic() + lag_s, set(site.cluster.acknowledged())
    while True:
        ended = host.attempt(_RESTORED_KEYS)
        missing = keys - set(ended.stdout.split())
        if not (ended.returncode or missing):
            return []
        if time.monotonic() >= until_s:
            return [f"bad backup: {host.name} lacks {len(missing)} writes\n{ended.stderr}"]
        time.sleep(5)
