"""A short run of `python -m faults.incidents`."""

import subprocess
import sys
from pathlib import Path

import pytest
from external_tools import require_tool

from testkit.servers import ROOT

# Together, these incidents have each class of fault, and five of them have TLS and authentication.
SEEDS = (9, 14, 100, 12, 55, 11, 121, 1, 54, 108)


@pytest.mark.timeout(600)
def test_doctor_names_the_cause_and_its_advice_ends_the_incident(tmp_path: Path) -> None:
    require_tool("ip")
    if subprocess.run([require_tool("unshare"), "-rnm", "true"], check=False).returncode:
        pytest.skip("this system does not allow user namespaces")
    words = ["-m", "faults.incidents", f"--logs={tmp_path}", "--jobs=4", "--only", *map(str, SEEDS)]
    ended = subprocess.run([sys.executable, *words], cwd=ROOT, check=False)
    assert not ended.returncode, "\n".join(p.read_text() for p in tmp_path.glob("*/transcript"))
