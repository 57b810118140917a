"""The planned operations of "Run in production". Each step begins with a healthy cluster."""

import re

from devtools.packaging.development import next_deb
from faults.lifecycle import admin, exposure
from faults.lifecycle.site import Site, substituted
from testkit.hosts import manual
from testkit.hosts.host import Host

# Only in TLS 1.2 does the client's handshake fail if the server rejects its certificate.
_HANDSHAKE = """/usr/lib/petcd/bin/python -c 'import socket, ssl, sys
context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
context.maximum_version = ssl.TLSVersion.TLSv1_2
context.load_cert_chain(sys.argv[1])
context.wrap_socket(socket.create_connection(sys.argv[2:]))'"""


def connect(site: Site) -> None:
    """On a busy machine, `petcd doctor` may warn, or time out and be retried."""
    doctor = {"petcd doctor\n": "petcd doctor || [ $? = 1 ]\n"}
    script, [name] = substituted(manual.blocks("Connect")[0].script, doctor), site.pick()
    assert "NAME" in site.members[name].wait_for(script), "petcd doctor has printed no report"


def change_setting(site: Site) -> None:
    value, before = f"{site.rng.randrange(8, 10_000)}d", site.starts()
    admin.follow(site, "Change a setting", {"7d": value})
    site.shared_settings["backup-retention"] = value
    assert not before.items() & site.starts().items(), "a member has not restarted"


def edit_settings(site: Site) -> None:
    """Edits one member's settings on the admin machine, and twice on its host.

    The first edit on the host is discarded, and the second one is copied to the directory.
    """
    [name] = site.pick()
    host, lines = site.members[name], ["snapshot-count: 5000", "backup-snapshot-interval: 6h"]
    on_host, described = f"/etc/etcd/{name}/etcd.yaml", f"petcd-tls/members/{name}/etcd.yaml"
    site.run(site.operator, f"echo {lines[0]} >> {described}")
    site.run(host, f"echo max-txn-ops: 77 >> {on_host}")
    admin.expect_failure(site, admin.APPLY, "max-txn-ops", "--discard-edits")
    site.run(host, f"grep max-txn-ops {on_host}")
    admin.apply(site, f"{admin.APPLY} --discard-edits")
    site.run(host, f"if grep max-txn-ops {on_host}; then false; fi; echo {lines[1]} >> {on_host}")
    site.run(site.operator, f"echo {lines[1]} >> {described}")
    admin.apply(site)
    site.settings[host.name] = lines


def renew_certificates(site: Site) -> None:
    before, old = site.starts(), site.operator.run("cat petcd-tls/members/*/server.pem")
    admin.follow(site, "Renew certificates")
    assert old != site.operator.run("cat petcd-tls/members/*/server.pem"), "nothing was renewed"
    check_certificates(site)
    assert site.interruptions or before == site.starts(), "a member has restarted"


def rotate_ca(site: Site) -> None:
    site.operator.run("rm -rf old; cp -a petcd-tls old")
    _replace_ca(site, admin.commands("Rotate the CA", limit=4))
    _expect_rejection(site, "old/clients/app.pem")
    site.expect_refusal(site.operator, site.install_line(site.pick()[0], "old"), "outdated")


def _replace_ca(site: Site, commands: list[str]) -> None:
    for command in commands:
        admin.run(site, command)
        if command.startswith(admin.APPLY):
            check_certificates(site)


def _expect_rejection(site: Site, pair: str) -> None:
    site.operator.run(f"test -s {pair}")
    for host in site.members.values():
        site.operator.run(site.curl(host, "version"))
        site.operator.wait_for(f"! {site.curl(host, 'version', pair)}")


def rebuild_commands(site: Site) -> list[str]:
    address = site.members[site.pick()[0]].address
    return admin.commands("Rebuild a lost directory", {"10.0.0.1": address}, limit=6)


def rebuild_lost_directory(site: Site) -> None:
    """The new directory has new CAs, and the same members, settings and backup key."""
    site.run(site.operator, "rm -rf old; mv petcd-tls old")
    rebuild, *rotation = rebuild_commands(site)
    [issue] = re.findall(r"`(petcd init --client) NAME`", site.run(site.operator, rebuild))
    _replace_ca(site, [f"{issue} app", *rotation])
    site.run(site.operator, "cmp {old,petcd-tls}/backup.key")
    _expect_rejection(site, "old/clients/root.pem")
    admin.expect_refusal(site, f"{admin.APPLY} old", "is outdated|has diverged")
    _replace_password(site, site.operator.run("cat old/root-password").strip())


def respond_to_stolen_host(site: Site) -> None:
    """Afterwards, the host's keys open neither port of any member, nor the latest backup."""
    [name] = site.pick()
    [new] = site.free_hosts
    stolen = site.members.pop(name)
    stolen.run(f"rm -rf /mnt/stolen; cp -r /etc/etcd/{name} /mnt/stolen")
    stolen.power_off()
    requests = [
        f"{_HANDSHAKE} /mnt/stolen/{pair} {host.address} {port}"
        for host in site.members.values()
        for pair, port in (("root.pem", 2379), ("peer.pem", 2380))
    ]
    site.run(site.operator, "\n".join(requests))
    before = site.starts()
    names = {"m3": name, "m4=10.0.0.4": new_member(site, new)}
    _replace_ca(site, admin.commands("Respond to a stolen host", names, limit=6))
    assert not before.items() & site.starts().items(), "a member has kept its connections"
    for request in requests:
        site.expect_refusal(site.operator, request, "do_handshake")
    restore_file = "rm -f new.db; petcd backup restore --snapshot new.db"
    host = site.members[site.pick()[0]]
    host.wait_for(f"if {restore_file} --key-file /mnt/stolen/backup.key; then sleep 3; false; fi")
    site.run(host, restore_file)
    site.replace_machine(stolen)
    reset_root_password(site)


def check_certificates(site: Site) -> None:
    """Waits until every member presents its certificate from the admin machine."""
    for name, host in site.members.items():
        site.operator.wait_for(
            f"line=$(grep -m1 -A1 'BEGIN CERT' petcd-tls/members/{name}/server.pem | tail -1)\n"
            + site.curl(host, "version", "petcd-tls/clients/app.pem")
            + """ -w '%{certs}' | grep -F -- "$line\""""
        )


def add_host(site: Site) -> None:
    """Adds a member on a free host, which may be the host of a retired member."""
    if not site.free_hosts:
        retire_host(site)
    host = site.rng.choice(site.free_hosts)
    admin.follow(site, "Add a host", {"m4=10.0.0.4": new_member(site, host)})


def new_member(site: Site, host: Host) -> str:
    """Prepares a host for the next member, and returns its NAME=ADDRESS."""
    site.last_number += 1
    site.prepare(host)
    site.members[f"m{site.last_number}"] = host
    return f"m{site.last_number}={host.address}"


def retire_host(site: Site) -> None:
    """Retires a member. It stays out after a reboot, and after a start without its data."""
    if len(site.members) == 3:
        add_host(site)
    [name] = site.pick()
    host = site.retired[name] = site.members.pop(name)
    site.settings.pop(host.name, None)
    admin.follow(site, "Retire a host", {"m4": name})
    assert not (found := exposure.problems(site)), found  # The reboot would empty /run.
    host.reboot()
    assert host.run("systemctl show -P ActiveState etcd") == "inactive\n", f"{name} runs again"
    host.attempt("timeout 20 systemctl start etcd")
    assert host.attempt("systemctl is-active etcd").returncode, f"{name} can be started again"
    host.run("systemctl stop etcd")


def upgrade(site: Site) -> None:
    """Installs a package with a higher version on every machine."""
    site.package, before = next_deb(site.package), site.starts()
    site.deliver(site.operator)
    admin.follow(site, "Upgrade")
    assert not before.items() & site.starts().items(), "a member has not restarted"


def restore(site: Site) -> None:
    """Replaces the cluster with the latest state of its backup."""
    stop, restore_one, join = manual.blocks("Restore by hand", "disaster-recovery.md")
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
    _replace_password(site, old)


def _replace_password(site: Site, old: str) -> None:
    site.run_block(manual.blocks("Reset the root password")[0])
    log_in = ". petcd-tls/etcdctl.env; etcdctl user list --user root:"
    site.run(site.operator, f"{log_in}$(cat petcd-tls/root-password)")
    site.expect_refusal(site.operator, log_in + old, "authentication failed")
