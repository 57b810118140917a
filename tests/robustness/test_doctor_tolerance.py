"""A short run of `python -m faults.doctor`."""

import asyncio

import pytest

from faults import doctor


@pytest.mark.timeout(300)
def test_the_reported_failure_tolerance_holds_in_generated_states() -> None:
    assert asyncio.run(doctor.check(states=4, seed=0))
