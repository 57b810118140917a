"""Which phases of `./dev test` run a test. All paths are relative to `tests/`.

    directory                        fast    slow    wheel    long               etcd-3.7
    unit/, integration/, tooling/    all                      PUBLIC_PACKAGES
    smoke/                           all             all
    fuzz/                                    all
    conformance/                                     all                         marked `real_etcd`
    all others                                       all

In the first row, a test that is marked `slow` or uses Hypothesis moves from `fast` to `slow`, and a
file with `pytestmark = pytest.mark.wheel_only` runs only in `wheel`.

A slow test also moves from `wheel` to `long`, and so do the files in TOO_LONG_FOR_WHEEL.
The phase `robustness` runs robustness/, except test_kill.py. The phase `seeded-bugs` runs only
simulation/test_seeded_bugs.py. `.ci/run` assigns the phases to tiers.
`fast`, `slow` and `seeded-bugs` run from the source. The other phases run on the installed
compiled wheel, where tests cannot patch or subclass what a compiled module defines.
"""

import re
from collections.abc import Set

PHASES = ("fast", "slow", "wheel", "long", "etcd-3.7", "robustness", "seeded-bugs")
FAST, SLOW, WHEEL, LONG, ETCD_3_7, ROBUSTNESS, SEEDED_BUGS = PHASES

# The packages that users call directly. Their unit and integration tests also run on the wheel.
PUBLIC_PACKAGES = (
    "api/console/",
    "cli/",
    "client/",
    "compat/",
    "embedded/",
    "tools/config_render/",
    "tools/dns_server/",
)

# These files run in `long` instead of `wheel`, to keep the gate short.
TOO_LONG_FOR_WHEEL = (
    "conformance/test_backup_run.py",
    "conformance/test_bench.py",
    "conformance/test_bench_recipes.py",
    "conformance/test_competing_workers.py",
    "conformance/test_console_certificates.py",
    "conformance/test_console_deployments.py",
    "conformance/test_console_editor.py",
    "conformance/test_console_overview.py",
    "conformance/test_discovery.py",
    "conformance/test_doctor.py",
    "conformance/test_doctor_conditions.py",
    "conformance/test_etcd3_differential.py",
    "conformance/test_etcdctl_states.py",
    "conformance/test_etcdctl_text.py",
    "conformance/test_group_costs.py",
    "conformance/test_node_client.py",
    "conformance/test_python_clients.py",
    "conformance/test_queue_at_a_tenant_limit.py",
    "conformance/test_recipe_costs.py",
    "conformance/test_runbooks.py",
    "conformance/test_tls_clients.py",
    "conformance/test_tls_like_go.py",
    "conformance/test_tls_matrix.py",
    "conformance/test_turning_security_on.py",
    "conformance/test_v2_etcdctl.py",
)

# These files start first, so that no long file is left over at the end of a phase. The simulation
# leads because it runs at low priority and uses the CPU time that the other tests leave.
LONG_FIRST = (
    "simulation/test_campaign.py",
    "integration/server/test_step_bounds.py",  # also counts objects faster in a small heap
    "tooling/sim/test_cluster_runs.py",
    "robustness/test_migration.py",
    "robustness/test_hazards.py",
    "robustness/test_kubernetes.py",
    "robustness/test_systemd_hosts.py",
    "robustness/test_incidents.py",
    "robustness/test_lifecycle.py",
    "robustness/test_production_commands.py",
    "robustness/test_deployments.py",
    "robustness/test_cluster.py",
    "conformance/test_article.py",
    "conformance/test_etcdctl_v3.py",
    "conformance/test_etcdctl_auth.py",
    "conformance/test_v2_etcdctl.py",
    "conformance/test_python_clients.py",
    "conformance/test_etcd3_differential.py",
    "conformance/test_snapshots.py",
    "conformance/test_proxy.py",
    "conformance/test_etcdctl_cluster.py",
    "robustness/test_proxy.py",
    "robustness/test_kill.py",
)

# Long tests whose scenario also runs with another version or in another phase. To keep CI short, a
# phase runs the tests whose IDs start with these prefixes only with `--extended`.
EXTENDED = {
    WHEEL: (
        "conformance/test_article.py::test_on_three_members[flags",
        "conformance/test_dns_consumers.py::test_haproxy_uses_every_instance[2000",
        "conformance/test_pytest_versions.py::test_the_plugin_affects_only_its_users[extended",
    ),
    ROBUSTNESS: (
        "robustness/test_migration.py::test_a_cluster_moves_to_petcd_and_back_member_by_member[3.6",
        "robustness/test_colliding_ids.py",
        *(
            f"robustness/test_production_commands.py::test_each_command_of_a_page_works[{page}"
            for page in ("backup", "cluster", "disaster", "maintenance", "migration", "restore")
        ),
        "robustness/test_disasters.py::test_the_recoveries_of_other_tools",
        "robustness/test_host_installation.py::test_a_cluster",
        "robustness/test_lifecycle.py::test_without_a_package",
        "robustness/test_systemd_hosts.py::test_replacing_debians_etcd_keeps_name_and_data[d",
        "robustness/test_systemd_hosts.py::test_debians_etcd_is_not_replaced",
        "robustness/test_migration.py::test_petcd_takes_over_killed_members_and_exchanges_snapshot"
        "_files[3.6",
    ),
    ETCD_3_7: (
        "conformance/test_article.py::test_on_three_members",
        "conformance/test_etcd3_differential.py",
        "conformance/test_etcdctl_states.py::test_check_perf",
        "conformance/test_etcdctl_v3.py::test_etcdctl_through_a_proxy",
    ),
}


def phases_of(path: str, markers: Set[str] = frozenset()) -> set[str]:
    """Returns the phases that run a test with these markers in the file `path`."""
    kind, _, rest = path.partition("/")
    if path == "simulation/test_seeded_bugs.py":  # patches modules that the wheel compiles
        return {SEEDED_BUGS}
    if kind == "robustness" and rest != "test_kill.py":
        return {ROBUSTNESS}
    if kind in ("unit", "integration", "tooling") and "wheel_only" not in markers:
        from_source = SLOW if "slow" in markers else FAST
        return {from_source, LONG} if rest.startswith(PUBLIC_PACKAGES) else {from_source}
    on_wheel = LONG if "slow" in markers or path in TOO_LONG_FOR_WHEEL else WHEEL
    by_kind = {"smoke": {FAST, on_wheel}, "fuzz": {SLOW}, "conformance": {on_wheel, ETCD_3_7}}
    return by_kind.get(kind, {on_wheel})


def file_markers(source: str) -> set[str]:
    """Returns the markers in a file's `pytestmark`. Not every file can be imported on the wheel."""
    statement = re.search(r"^pytestmark = .*(\n .*)*", source, re.MULTILINE)
    return set(re.findall(r"pytest\.mark\.(\w+)", statement[0])) if statement else set()


def may_have_long_tests(source: str) -> bool:
    """Returns whether the `slow` phase must import a file that is otherwise in the fast phase."""
    return "mark.slow" in source or "hypothesis" in source


def may_run(path: str, phase: str, markers: Set[str] = frozenset()) -> bool:
    """Returns whether `phase` can include any test in the file `path`, given its markers."""
    return phase in phases_of(path, markers) | phases_of(path, markers | {"slow"})


def is_left_to_wheel(path: str, phase: str) -> bool:
    """Returns whether `phase` can omit the file `path`, if `wheel` and `long` run later.

    The smoke and client tests run on both builds, because they test compiled modules directly.
    """
    needs_both = path.startswith(("smoke/", "unit/client/", "integration/client/"))
    return phase in (FAST, SLOW) and bool({WHEEL, LONG} & phases_of(path)) and not needs_both


def start_order(path: str) -> int:
    """Returns the sort key of a test file: LONG_FIRST in its order, then all other files."""
    return LONG_FIRST.index(path) if path in LONG_FIRST else len(LONG_FIRST)
