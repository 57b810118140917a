"""Changes with `petcd install` alone, as Ansible makes them."""

from concurrent.futures import ThreadPoolExecutor, wait

from faults.lifecycle import admin
from faults.lifecycle.mistakes import continuous_writes
from faults.lifecycle.site import Site


def install_while_member_is_down(site: Site) -> None:
    """While a member is down, no other member restarts."""
    site.quota, before = admin.change_quota(site), site.starts()
    stopped, other = site.pick(2)
    site.run(site.members[stopped], "systemctl stop etcd")
    site.expect_refusal(site.operator, site.install_line(other), "cost the cluster its quorum")
    site.members[other].filter_packets("input tcp dport 2379 reject with tcp reset")
    site.expect_refusal(site.operator, site.install_line(other), "cost the cluster its quorum")
    site.members[other].filter_packets()
    assert site.starts()[other] == before[other], f"{other} has restarted without a quorum"
    for name in dict.fromkeys([stopped, *site.members]):
        site.run(site.operator, site.install_line(name))


def install_in_parallel(site: Site) -> None:
    """Installs a wrong and then a right value on all hosts at once."""
    with continuous_writes(site):
        site.run(site.operator, admin.setting_command("listen-metrics-urls=http://127.0.0.1:22"))
        assert set(_install_all(site)) == {1}, "a host has accepted a wrong value"
        site.run(site.operator, admin.setting_command("listen-metrics-urls="))
        site.quota = admin.change_quota(site)
        assert set(_install_all(site)) == {0}, "an installation has failed"


def _install_all(site: Site) -> list[int]:
    """Returns the exit codes. Fails if two members are down at the same time."""
    with ThreadPoolExecutor() as pool:
        lines = [site.install_line(name) for name in site.members]
        runs = [pool.submit(site.attempt, site.operator, line) for line in lines]
        while wait(runs, timeout=0.5).not_done:
            down = [name for name in site.members if site.unit(name, "ActiveState") != "active"]
            # The samples are not simultaneous, so the first member must still be down.
            is_safe = len(down) < 2 or site.unit(down[0], "ActiveState") == "active"
            assert is_safe, f"{down} are down at the same time"
    return [run.result().returncode for run in runs]
