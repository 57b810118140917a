"""The planned operations of "Run in production". Each step begins with a healthy cluster."""

from devtools.packaging.development import next_deb
from faults.lifecycle.site import Site
from testkit.hosts import manual
from testkit.hosts.host import Host

_CURL = "curl -fsS -o /dev/null --cacert petcd-tls/ca.pem --cert"


def connect(site: Site) -> None:
    site.run_block(manual.blocks("Connect")[0])


def change_setting(site: Site) -> None:
    """Changes a setting of all members. While a member is down, no other member restarts."""
    value, before = f"{site.rng.randrange(8, 10_000)}d", _starts(site)
    [block] = manual.blocks("Change a setting")
    commands = manual.printed_commands(site.run(site.operator, block.script.replace("7d", value)))
    stopped, other = site.pick(2)
    site.run(site.members[stopped], "systemctl stop etcd")
    site.expect_refusal(site.operator, site.install_line(other), "cost the cluster its quorum")
    site.members[other].filter_packets("input tcp dport 2379 reject with tcp reset")
    site.expect_refusal(site.operator, site.install_line(other), "cost the cluster its quorum")
    site.members[other].filter_packets()
    assert _starts(site)[other] == before[other], f"{other} has restarted without a quorum"
    site.run(site.members[stopped], "systemctl start etcd")
    site.run_printed(commands)
    site.shared_settings["backup-retention"] = value
    assert not before.items() & _starts(site).items(), "a member has not restarted"


def edit_settings(site: Site) -> None:
    """Edits one member's settings, both on its host and on the admin machine."""
    [name] = site.pick()
    host, lines = site.members[name], ["backup-snapshot-interval: 6h", "snapshot-count: 5000"]
    site.run(host, f"echo {lines[0]} >> /etc/etcd/{name}/etcd.yaml")
    site.run(site.operator, f"echo {lines[1]} >> petcd-tls/members/{name}/etcd.yaml")
    site.run(site.operator, site.install_line(name))
    site.settings[host.name] = lines


def renew_certificates(site: Site) -> None:
    before, old = _starts(site), site.operator.run("cat petcd-tls/members/*/server.pem")
    site.follow("Renew certificates")
    assert old != site.operator.run("cat petcd-tls/members/*/server.pem"), "nothing was renewed"
    _check_certificates(site)
    assert site.interruptions or before == _starts(site), "a member has restarted"


def rotate_ca(site: Site) -> None:
    site.operator.run("rm -rf old; cp -a petcd-tls old")
    for block in manual.blocks("Rotate the CA"):
        site.run_block(block)
        _check_certificates(site)
    for host in site.members.values():
        site.operator.wait_for(f"! {_CURL} old/clients/app.pem https://{host.address}:2379/version")
    outdated = site.install_line(*site.pick()).replace("/petcd-tls/", "/old/")
    site.expect_refusal(site.operator, outdated, "would reject the certificates")


def _check_certificates(site: Site) -> None:
    """Waits until every member presents its certificate from the admin machine."""
    for name, host in site.members.items():
        site.operator.wait_for(
            f"line=$(grep -m1 -A1 'BEGIN CERT' petcd-tls/members/{name}/server.pem | tail -1)\n"
            f"{_CURL} petcd-tls/clients/app.pem -w '%{{certs}}' https://{host.address}:2379/version"
            ' | grep -F -- "$line"'
        )
    site.restart_load()


def add_host(site: Site) -> None:
    """Adds a member on a free host, which may be the host of a retired member."""
    if len(site.members) == len(site.cluster.hosts):
        retire_host(site)
    free = [host for host in site.cluster.hosts.values() if host not in site.members.values()]
    add_member(site, site.rng.choice(free))


def add_member(site: Site, host: Host) -> None:
    site.last_number += 1
    site.prepare(host)
    site.follow("Add a host", {"m4=10.0.0.4": f"m{site.last_number}={host.address}"})
    site.members[f"m{site.last_number}"] = host


def retire_host(site: Site) -> None:
    """Retires a member. It stays out after a reboot, and after a start without its data."""
    if len(site.members) == 3:
        add_host(site)
    [name] = site.pick()
    host = site.members.pop(name)
    site.settings.pop(host.name, None)
    site.follow("Retire a host", {"m4": name})
    host.reboot()
    assert host.run("systemctl show -P ActiveState etcd") == "inactive\n", f"{name} runs again"
    site.expect_refusal(host, "systemctl start etcd || systemctl status etcd", "has removed")


def upgrade(site: Site) -> None:
    """Installs a package with a higher version on every machine."""
    site.package, before = next_deb(site.package), _starts(site)
    for host in site.members.values():
        site.deliver(host)
    site.follow("Upgrade")
    site.install_package(site.operator)
    assert not before.items() & _starts(site).items(), "a member has not restarted"


def restore(site: Site) -> None:
    """Replaces the cluster with the latest state of its backup."""
    stop, restore_one, join = manual.blocks("Restore from the backup")
    site.run_block(stop)
    latest = {name: _last_revision(site, host) for name, host in site.members.items()}
    chosen = max(site.pick(len(latest)), key=latest.__getitem__)
    site.run_block(restore_one, chosen=chosen)
    site.run_block(join, chosen=chosen)


def _last_revision(site: Site, host: Host) -> int:
    rows = [line.split("|") for line in site.attempt(host, "petcd backup list").stdout.splitlines()]
    return max((int(row[3]) for row in rows if row[3:] and row[3].strip().isdigit()), default=0)


def reset_root_password(site: Site) -> None:
    old = site.operator.run("cat petcd-tls/root-password; rm petcd-tls/root-password").strip()
    site.follow("Reset the root password")
    log_in = ". petcd-tls/etcdctl.env; etcdctl user list --user root:"
    site.run(site.operator, f"{log_in}$(cat petcd-tls/root-password)")
    site.expect_refusal(site.operator, log_in + old, "authentication failed")


def _starts(site: Site) -> dict[str, str]:
    """Returns an ID of each member's current start."""
    return {name: site.unit(name, "InvocationID") for name in site.members}
