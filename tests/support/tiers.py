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
`fast` and `slow` run from the source. `wheel` and `etcd-3.7` run on the installed compiled wheel,
where tests cannot patch or subclass what a compiled module defines.
"""

FAST, SLOW, WHEEL, ETCD_3_7 = PHASES = ("fast", "slow", "wheel", "etcd-3.7")

# Unit tests of the commands, the console and the client. They run on the wheel, too.
PUBLIC_API = (
    "unit/cli/",
    "unit/client/",
    "unit/compat/",
    "unit/config_render/",
    "unit/console/",
    "unit/dns_server/",
    "unit/embedded/",
)

# Unit tests that start petcd as a process. They run only on the wheel.
STARTS_PROCESSES = (
)

# Tests that never run on the wheel.
NEEDS_SOURCE = (
    "simulation/test_museum.py",  # patches bugs into compiled modules
)

# Unit tests that would take the fast tier over its 5 minutes.
LONG_UNIT_TESTS = (
    "unit/bench/",
    "unit/bugs/",
    "unit/check/",
    "unit/sim_world/",
    "unit/test_compiling.py",
)

# These files start first, so that no long file is left over at the end of a phase. The simulations
# lead because they run at low priority and use the CPU time that the other tests leave.
LONG_FIRST = (
    "simulation/test_campaign.py",
    "simulation/test_museum.py",
    "conformance/test_article.py",
    "robustness/test_cluster.py",
    "conformance/test_etcdctl_v3.py",
    "smoke/test_apis.py",  # short, because the worker that runs the simulation is given this next
    "conformance/test_etcdctl_auth.py",
    "conformance/test_v2_etcdctl.py",
    "conformance/test_mixed_cluster.py",
    "conformance/test_python_clients.py",
    "conformance/test_snapshots.py",
    "conformance/test_proxy.py",
    "conformance/test_etcdctl_cluster.py",
    "robustness/test_proxy.py",
    "robustness/test_kill.py",
)


def phases_of(path: str, *, is_long: bool = False) -> set[str]:
    """Returns the phases that run a test in the file `path`."""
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


def start_order(path: str) -> int:
    """Returns the sort key of a test file: LONG_FIRST in its order, then all other files."""
    return LONG_FIRST.index(path) if path in LONG_FIRST else len(LONG_FIRST)
