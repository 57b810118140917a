"""The recipes with a low `--max-txn-ops`, judged by the last release."""

import contextlib
import json
import os
import subprocess
import sys

import pytest

from tests.support.clients import transaction_limits
from tests.support.comparison.peers import start
from tests.support.harness.released import extract_release


def outcomes(endpoint: str, **env: str) -> dict[str, dict[str, object]]:
    command = [sys.executable, transaction_limits.__file__, endpoint]
    return json.loads(subprocess.check_output(command, env=os.environ | env, timeout=300))


@pytest.mark.parametrize("limit", range(1, 10))
@pytest.mark.parametrize("server", ["petcd", "etcd"])
def test_recipes_work_at_every_limit_at_which_the_last_release_works(server, limit) -> None:
    source = extract_release("src") / "src"
    with contextlib.closing(start(server, f"--max-txn-ops={limit}", "--unsafe-no-fsync")) as peer:
        endpoint = f"127.0.0.1:{peer.server.port}"
        new, old = outcomes(endpoint), outcomes(endpoint, PYTHONPATH=str(source))
    working = {name: outcome for name, outcome in old.items() if "result" in outcome}
    assert {name: new[name] for name in working} == working
    assert all("too many operations" in each["error"] for each in new.values() if "error" in each)
    assert limit < 6 or len(working) == len(old)
