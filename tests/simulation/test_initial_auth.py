"""A short version of `python -m sim.convergence.initial_auth`, and its seeded bugs."""

import pytest

from petcd.core.member.initial_auth import unlock_request
from petcd.server.login.initial_password import InitialPassword
from petcd.server.start import opening
from sim.check.invariants import Broken
from sim.convergence.initial_auth import Formation

SEEDS = range(1, 21)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_forming_cluster_is_never_open(seed):
    Formation(seed).run()


def propose_without_checking_again(self, context, outcome):
    request_id = self._runtime.next_request_id()
    data = unlock_request(request_id, self._users, outcome)
    self._runtime.propose(request_id, data, lambda context, outcome: self.run(), None)


@pytest.mark.parametrize(
    ("owner", "patches", "violation"),
    [
        (
            opening,
            {"auth_entries": lambda *_: [], "_check_bootstrapped_with_auth": lambda _: None},
            "a member is open",
        ),
        (InitialPassword, {"run": lambda self: self._done()}, "root cannot log in"),
        (
            InitialPassword,
            {
                "_try_unlock": lambda s: s._runtime.hash_password("m0", s._hashed, None),
                "_hashed": propose_without_checking_again,
            },
            "an existing cluster was changed",
        ),
    ],
)
def test_a_seeded_bug_is_found(monkeypatch, owner, patches, violation):
    for name, replacement in patches.items():
        monkeypatch.setattr(owner, name, replacement)
    with pytest.raises(Broken, match=violation):
        for seed in SEEDS:
            Formation(seed).run()
