"""The detector of steps that block the event loop."""

import asyncio
from types import SimpleNamespace
from typing import Any

from petcd.base.scheduler import Scheduler, Steps
from petcd.server.process.long_steps import LINE_INTERVAL_S, SERIES_MAX, LongSteps, TimedLoop


class Member:
    def __init__(self) -> None:
        self.now_s = 100.0
        self.lines: list[dict[str, object]] = []
        log: Any = SimpleNamespace(warn=lambda text, caller, **fields: self.lines.append(fields))
        self.long_steps = LongSteps(log, lambda: self.now_s)

    def work(self, took_s: float) -> None:
        self.now_s += took_s

    def counts(self) -> dict[tuple[str, ...], object]:
        return dict(self.long_steps.families()[0].samples)


def test_a_long_callback_of_any_kind_is_named() -> None:
    member = Member()

    async def run() -> None:
        loop = TimedLoop(asyncio.get_running_loop(), member.long_steps)
        loop.call_soon(member.work, 0.09)
        loop.call_soon(member.work, 0.25)
        loop.call_soon_threadsafe(member.work, 0.25)
        loop.call_later(0, member.work, 0.25)
        loop.call_at(0, member.work, 0.25)
        await asyncio.sleep(0.001)

    asyncio.run(run())
    assert member.counts() == {("Member.work", ""): 4}
    assert member.lines == [{"step": "Member.work", "took": "250ms"}]


def test_a_long_step_of_the_scheduler_is_reported_once_with_its_request() -> None:
    member = Member()
    call = SimpleNamespace(request_name="/etcdserverpb.KV/Range", peer="10.0.0.1:5")

    def steps() -> Steps:
        yield
        member.work(0.5)

    async def run() -> None:
        loop = TimedLoop(asyncio.get_running_loop(), member.long_steps)
        scheduler = Scheduler(loop, lambda: member.now_s, member.long_steps.report)
        scheduler.run(steps(), lambda *_: None, None, name="range", caller=call)
        await asyncio.sleep(0.001)

    asyncio.run(run())
    assert member.counts() == {("range", call.request_name): 1}
    assert member.lines == [
        {"step": "range", "took": "500ms", "request": call.request_name, "remote": call.peer}
    ]


def test_lines_are_rate_limited_and_labels_are_bounded_and_contain_no_key() -> None:
    member = Member()
    for number in range(2 * SERIES_MAX):
        member.long_steps.report(str(number), SimpleNamespace(request_name="GET /v2/keys/k"), 0.2)
    member.work(LINE_INTERVAL_S)
    member.long_steps.report("last", None, 0.2)
    assert [line.get("skipped") for line in member.lines] == [None, 2 * SERIES_MAX - 1]
    assert len(member.counts()) == SERIES_MAX + 1 and member.counts()["0", "HTTP"] == 1
