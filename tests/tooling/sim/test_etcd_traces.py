"""petcd's Raft reproduces the traces of etcd's Raft library, in the version that etcd 3.7 uses."""

import json
import subprocess
from pathlib import Path

from external_tools import missing_tool, require_tool

from sim.traces.runner import find_traces, replay
from testkit.etcd_releases import MODULES


def test_every_trace_passes_word_for_word() -> None:
    command = [require_tool("go"), "mod", "download", "-json", "go.etcd.io/raft/v3"]
    done = subprocess.run(command, cwd=MODULES / "3.7", capture_output=True, text=True)
    if done.returncode:
        missing_tool(f"Go cannot download etcd's Raft library: {done.stderr or done.stdout}")
    module = Path(json.loads(done.stdout)["Dir"])
    traces = [path for directory in module.rglob("testdata") for path in find_traces(directory)]
    assert len(traces) >= 41
    assert [str(failure) for failure in map(replay, traces) if failure is not None] == []
