"""The modules that `./dev sim --reach` measures and `./dev mutate` changes."""

_START = (
    *("bootstrap_expect", "first_start", "force_*", "identity*", "join_steps"),
    *("old_callers", "survey", "versions"),
)
# Glob patterns, relative to the `petcd` package.
SAFETY_CRITICAL = (
    *(f"core/{package}/**/*.py" for package in ("raft", "member", "lease", "cluster")),
    "server/cycle/*.py",
    "server/lease_renewal.py",
    "server/timers.py",
    "server/autopilot/cluster_view.py",
    "server/autopilot/reconciler.py",
    *(f"server/start/{name}.py" for name in (*_START, "repair*")),
)
