"""The test kit's conditions take effect on real processes."""

import asyncio
import subprocess
import sys

import pytest

from testkit.conditions import Conditions
from testkit.environment import Environment

PROBE = """
import os, resource, tempfile, time
with tempfile.TemporaryFile() as file:
    began_s = time.monotonic()
    os.fsync(file)
    os.fdatasync(file)
print(time.monotonic() - began_s, resource.getrlimit(resource.RLIMIT_DATA)[0])
"""


@pytest.mark.skipif(sys.platform != "linux", reason="needs seccomp")
def test_a_program_runs_with_delayed_syncs_and_the_memory_cap(tmp_path) -> None:
    environment = Environment(Conditions(sync_s=0.3, memory_cap_bytes=1 << 30), tmp_path)
    asyncio.run(environment.apply(0, stepped="m1"))
    command = environment.with_memory_cap([sys.executable, "-c", PROBE])
    # The output ends only when the process that delays the syncs has exited too.
    output = subprocess.check_output(environment.with_slow_syncs(command), timeout=60)
    took_s, cap_bytes = map(float, output.split())
    assert took_s >= 0.6
    assert cap_bytes == 1 << 30
