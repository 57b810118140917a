"""The fixed sequences of the disaster matrix, on petcd alone."""

import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from external_tools import require_tool

from faults.disasters.programs import Program, run_trial
from faults.disasters.steps import FIXED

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
}


@pytest.mark.timeout(600)
def test_the_fixed_disasters_end_as_expected(tmp_path: Path) -> None:
    require_tool("ip")
    if subprocess.run([require_tool("unshare"), "-rnm", "true"], check=False).returncode:
        pytest.skip("this system does not allow user namespaces")

    def run(name: str) -> str:
        return str(run_trial(Program("petcd"), FIXED[name], tmp_path / name))

    with ThreadPoolExecutor(len(FIXED)) as pool:
        outcomes = dict(zip(FIXED, pool.map(run, FIXED), strict=True))
    wrong = [name for name in FIXED if outcomes[name] != EXPECTED[name]]
    transcripts = "\n".join((tmp_path / name / "transcript").read_text() for name in wrong)
    assert outcomes == EXPECTED, transcripts
