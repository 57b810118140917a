"""What `petcd apply` makes of a host's status."""

from types import SimpleNamespace

import pytest

from petcd.tools import ToolError
from petcd.tools.apply import remote


@pytest.mark.parametrize("output", ["outdated", 'current\n{"version": "0.6.0"}'])
def test_a_host_before_0_7_0_needs_an_upgrade_with_a_full_stop(output: str) -> None:
    login = SimpleNamespace(host="h1", run=lambda *_, timeout_s: output)
    with pytest.raises(ToolError, match=r"h1 has a petcd before 0\.7\.0.* stop etcd on all hosts"):
        remote.status(login)
