"""A short run of `python -m faults.incidents`."""

import subprocess
import sys
from pathlib import Path

import pytest

from testkit.servers import ROOT
from tests.support.harness.external_tools import require_tool
from tests.support.tools.real_hosts import require_hosts


@pytest.mark.timeout(1200)  # The test may have to build the image.
def test_doctor_names_the_cause_and_its_advice_ends_the_incident(tmp_path: Path) -> None:
    require_hosts()
    require_tool("nft")
    faults = ("expired-certificate:m2,full-backup:m3", "lost-disk:m1,lost-disk:m3")
    words = ["-m", "faults.incidents", f"--logs={tmp_path}", "--jobs=1", "--faults", *faults]
    words += ["--reported", "program-not-executable"]  # Only --ssh shows this cause.
    words += ["connection-leak", "data-owned-by-root"]  # Only the printed commands end these.
    ended = subprocess.run([sys.executable, *words], cwd=ROOT, check=False)
    assert not ended.returncode, "\n".join(p.read_text() for p in tmp_path.glob("*/transcript"))
