"""The fixed sequences of the disaster matrix, on petcd alone."""

import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from faults.disasters.programs import Program, run_trial
from faults.disasters.steps import FIXED
from tests.support.harness.external_tools import require_tool

EXPECTED = {
    "forgotten-flag": "served by m1, m4, m5",
    "old-hosts-return": "served by m1",
    "stale-flag": "served by m1, m2, m3",
    # The majority has lost the writes after its images. The intact member stops, and keeps them.
    "two-old-images": "served by m2, m3; lost writes of steps 2, 3",
    # The members exit before they acknowledge a write that no directory would contain.
    "deleted-directories": "served by m1, m2, m3; lost writes of steps 0, 1",
    # The writes of the empty cluster stay in the covered directories.
    "late-volumes": "served by m1, m2, m3; lost writes of step 5",
    "late-volume-keeps-vote": "served by m1, m3",
    "late-volumes-appear": "served by m1, m2, m3",
    "one-of-two-is-late": "served by m1, m2",
    "rebuilt-hosts": "served by m1",
    "rebuilt-hosts-boot-first": "served by m1",
    "surviving-learner": "served by m3",
    "openshift-two-nodes": "served by m1, m2",
}
# A restore gives up the writes after its snapshot.
EXPECTED_OF_TOOLS = {
    "k3s": "served by m1, m2, m3",
    "k3s-restore": "served by m1, m2, m3; lost writes of step 6",
    "openshift": "served by m1, m2, m3",
    "talos": "served by m1, m2, m3; lost writes of step 4",
    "bitnami": "served by m1, m2, m3; lost writes of step 2",
    "kubeadm": "served by m1, m2, m3",
}
# Each trial has its own session, and Linux divides the CPU by session. All other tests share one
# session, so many trials at once would leave them too little CPU time.
TRIALS_AT_ONCE = 2


@pytest.mark.timeout(600)
def test_the_fixed_disasters_end_as_expected(tmp_path: Path) -> None:
    assert {*EXPECTED, *EXPECTED_OF_TOOLS} == set(FIXED)
    check_outcomes(EXPECTED, tmp_path)


@pytest.mark.timeout(600)
def test_the_recoveries_of_other_tools_end_as_expected(tmp_path: Path) -> None:
    check_outcomes(EXPECTED_OF_TOOLS, tmp_path)


def check_outcomes(expected: dict[str, str], tmp_path: Path) -> None:
    require_tool("ip")
    if subprocess.run([require_tool("unshare"), "-rnm", "true"], check=False).returncode:
        pytest.skip("this system does not allow user namespaces")

    def run(name: str) -> str:
        return str(run_trial(Program("petcd"), FIXED[name], tmp_path / name))

    with ThreadPoolExecutor(TRIALS_AT_ONCE) as pool:
        outcomes = dict(zip(expected, pool.map(run, expected), strict=True))
    wrong = [name for name in expected if outcomes[name] != expected[name]]
    transcripts = "\n".join((tmp_path / name / "transcript").read_text() for name in wrong)
    assert outcomes == expected, transcripts
