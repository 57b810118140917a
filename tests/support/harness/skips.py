"""A pytest plugin: with `CI=true`, a skipped test fails unless `PERMITTED` has its reason."""

import os

import pytest

# The start of each permitted reason, and why CI may skip such a test.
PERMITTED = {
    "not with etcd ": "the test runs with the etcd versions to which it applies",
    "does not apply: ": "a generated combination of parameters has no meaning",
    "run `./dev kubernetes`": "the release tier runs the test",
    "run `.ci/run hosts`": "that part of the full tier runs the test",
    "only regenerates ": "the test rewrites a stored file on request",
    "the kernel lacks ": "CI cannot install IPv6, FUSE or btrfs",
}


def judged(report):
    if not report.skipped or os.environ.get("CI", "").lower() not in ("true", "1"):
        return report
    is_expected_failure = vars(report).pop("wasxfail", None) is not None
    reason = "xfail" if is_expected_failure else report.longrepr[2].removeprefix("Skipped: ")
    if not reason.startswith(tuple(PERMITTED)):
        report.outcome = "failed"
        report.longrepr = f"{reason} (CI permits only the skips in tests/support/harness/skips.py)"
    return report


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport():
    return judged((yield))


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report():
    return judged((yield))
