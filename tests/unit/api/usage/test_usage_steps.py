"""No step of a usage scan or of a traffic report is long. `test_steps` defines the limits."""

from types import SimpleNamespace

import pytest

from petcd.api.usage.row_scan import RowScan, _read
from petcd.api.usage.traffic import merge_steps, traffic_steps
from petcd.transport.call_meter import SAMPLES_MAX, Sample
from petcd.wire.usage import TopRequest, UsageRequest
from tests.unit.base import test_steps


def assert_short(meter):
    calls, read_bytes, taken_bytes = map(max, zip(*meter.steps, strict=True))
    assert calls <= test_steps.CALLS_MAX
    assert read_bytes <= test_steps.READ_BYTES_MAX and taken_bytes <= test_steps.TAKEN_BYTES_MAX


@pytest.mark.parametrize("length", test_steps.LENGTHS)
def test_no_step_of_a_scan_is_long(length, tmp_path):
    meter = test_steps.Meter()
    world = test_steps.World(tmp_path / "db", meter)
    world.fill(length, test_steps.LENGTHS[length])

    def steps():
        scan = RowScan(world.store, world.backend, UsageRequest(), recent_after=0, may_read=None)
        scan._segments = 1  # as if all rows belonged to one revision
        scan._chunks = _read(world.backend, scan.revision, scan.compact_revision, 0)
        while scan.step():
            yield
        assert (yield from scan.response_steps(100)).total.keys == len(world.store)

    meter.run(steps())
    world.backend.close()
    assert_short(meter)


def test_no_step_of_a_report_on_many_clients_is_long():
    samples = []
    for number in range(SAMPLES_MAX // 4):
        call = SimpleNamespace(peer=f"10.{number}:1", identity=SimpleNamespace(user=f"u{number}"))
        samples.append(Sample(call, "Put", b"/%d/k" % number, True))

    def steps():
        report = yield from traffic_steps(samples, TopRequest(), samples[0].at_s)
        yield from merge_steps([report] * 5, 100)

    meter = test_steps.Meter()
    meter.run(steps())
    assert_short(meter)
