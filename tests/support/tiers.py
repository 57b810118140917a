"""Which phases of `./dev test` run which test files. All paths are relative to `tests/`.

A new file needs no entry here: its directory decides. The lists hold the exceptions. An entry is a
file, or a directory with a trailing slash.

    directory        fast    slow          wheel         etcd-3.7
    smoke/           all                   all
    unit/            most    long tests    PUBLIC_API
    fuzz/                    all
    conformance/                           all           tests marked `real_etcd`
    all others                             all

A unit test is long if it uses Hypothesis, is marked `slow`, or is listed in LONG_UNIT_TESTS.
The phase `seeded-bugs` runs only simulation/test_museum.py.
`fast`, `slow` and `seeded-bugs` run from the source. `wheel` and `etcd-3.7` run on the installed
compiled wheel, where tests cannot patch or subclass what a compiled module defines.
"""

PHASES = ("fast", "slow", "wheel", "etcd-3.7", "seeded-bugs")
FAST, SLOW, WHEEL, ETCD_3_7, SEEDED_BUGS = PHASES

# Unit tests of the commands, the console, the client and the docs. They also run on the wheel.
PUBLIC_API = (
    "unit/cli/",
    "unit/client/",
    "unit/compat/",
    "unit/config_render/",
    "unit/console/",
    "unit/dns_server/",
    "unit/embedded/",
    "unit/server/test_curl_page.py",
)

# Tests that run on both builds even in a single run of `./dev test`, because they test compiled
# modules directly. Such a run executes the other PUBLIC_API tests only on the wheel.
BOTH_BUILDS = ("smoke/", "unit/client/")

# Unit tests that start petcd as a process. They run only on the wheel.
STARTS_PROCESSES = (
    "unit/embedded/test_pytest_plugin.py",
    "unit/server/start/test_backup.py",
    "unit/server/test_tracing.py",
)

# Tests that never run on the wheel.
NEEDS_SOURCE = (
    "conformance/test_package.py",  # builds packages from the checkout
    "conformance/test_wheel.py",  # builds the pure-Python wheel from the checkout
    "unit/cli/test_compile.py",  # needs a petcd that is not compiled yet
    "unit/cli/test_startup.py",  # lists the modules that pure Python imports
)

# Unit tests that would take the fast tier over its 5 minutes.
LONG_UNIT_TESTS = (
    "unit/bench/",
    "unit/bugs/",
    "unit/check/",
    "unit/json_gateway/test_messages.py",
    "unit/lease/test_lessor_scale.py",
    "unit/mvcc/test_store_against_model.py",
    "unit/mvcc/watch/test_watch_model.py",
    "unit/peer/test_cut_connections.py",
    "unit/raft/test_lossy_network.py",
    "unit/server/snapshots/test_snapshots_between_members.py",
    "unit/server/test_cluster_of_servers.py",
    "unit/sim_world/",
    "unit/storage/test_wal_crash.py",
    "unit/test_compiling.py",
    "unit/wire/test_messages.py",
)

# These files start first, so that no long file is left over at the end of a phase. The simulation
# leads because it runs at low priority and uses the CPU time that the other tests leave.
LONG_FIRST = (
    "simulation/test_campaign.py",
    "robustness/test_migration.py",
    "robustness/test_hazards.py",
    "robustness/test_deployments.py",
    "robustness/test_cluster.py",
    "smoke/test_apis.py",  # short, because the worker that runs the simulation is given this next
    "conformance/test_article.py",
    "conformance/test_etcdctl_v3.py",
    "conformance/test_etcdctl_auth.py",
    "conformance/test_v2_etcdctl.py",
    "conformance/test_python_clients.py",
    "conformance/test_snapshots.py",
    "conformance/test_proxy.py",
    "conformance/test_etcdctl_cluster.py",
    "robustness/test_proxy.py",
    "robustness/test_kill.py",
)


def phases_of(path: str, *, is_long: bool = False) -> set[str]:
    """Returns the phases that run a test in the file `path`."""
    if path == "simulation/test_museum.py":  # patches bugs into modules that the wheel compiles
        return {SEEDED_BUGS}
    if path.startswith("smoke/"):
        return {FAST, WHEEL}
    if path.startswith("unit/") and not path.startswith(STARTS_PROCESSES):
        from_source = SLOW if is_long or path.startswith(LONG_UNIT_TESTS) else FAST
        on_wheel = path.startswith(PUBLIC_API) and not path.startswith(NEEDS_SOURCE)
        return {from_source, WHEEL} if on_wheel else {from_source}
    if path.startswith(("fuzz/", *NEEDS_SOURCE)):
        return {SLOW}
    return {WHEEL, ETCD_3_7} if path.startswith("conformance/") else {WHEEL}


def may_run(path: str, phase: str) -> bool:
    """Returns whether `phase` can include any test in the file `path`."""
    return phase in phases_of(path) | phases_of(path, is_long=True)


def is_left_to_wheel(path: str, phase: str) -> bool:
    """Returns whether `phase` can omit the file `path`, if the `wheel` phase runs later."""
    return phase in (FAST, SLOW) and WHEEL in phases_of(path) and not path.startswith(BOTH_BUILDS)


def start_order(path: str) -> int:
    """Returns the sort key of a test file: LONG_FIRST in its order, then all other files."""
    return LONG_FIRST.index(path) if path in LONG_FIRST else len(LONG_FIRST)
