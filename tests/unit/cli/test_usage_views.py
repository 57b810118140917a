"""The tables of `petcd top` and `petcd usage`."""

import os

import pytest

from petcd.cli.usage import storage, top
from petcd.wire import usage as wire


@pytest.mark.parametrize("failure", ["", "no response " * 15], ids=["healthy", "failing"])
@pytest.mark.parametrize("name", ["a", "long" * 50, "鍵" * 50], ids=["short", "long", "wide"])
@pytest.mark.parametrize("size", [(80, 24), (81, 40), (132, 24), (300, 100)])
def test_a_frame_fits_the_terminal_and_shows_the_figures_of_every_table(size, name, failure):
    who = {"client": "192.168.100.200:54321", "user": name}
    where = {"key": name.encode(), "member": name, **who}
    load = dict.fromkeys(("requests", "writes", "received_bytes", "sent_bytes"), 123_000)
    rows = [wire.Traffic(method="LeaseKeepAlive", prefix=name.encode(), **who, **load)] * 10
    found = wire.TopResponse(
        window_ms=1000,
        is_sampled=True,
        members=[wire.MemberTraffic(name="m2", missing="unreachable")] * 2,
        slow_requests=[wire.SlowRequest(method="Range", took_ms=12_000, **where)] * 10,
        lagging_watchers=[wire.LaggingWatcher(unsent_bytes=777, **where)] * 10,
        **dict.fromkeys(("connections", "clients", "users", "prefixes"), rows),
    )
    lines = top.frame(found, 10, os.terminal_size(size), failure)
    assert max(len(line) + line.count("鍵") for line in lines) <= size[0] and len(lines) < size[1]
    assert sum(line.endswith("123 kB  123 kB") for line in lines) >= 4
    assert any(line.endswith("0s ago") for line in lines) and lines[-1].endswith("777 B")


@pytest.mark.parametrize(
    ("state", "cells"),
    [
        ({}, ["7", "7", "9"]),
        ({"scanned_percent": 99}, ["~7", "~7", ">=9"]),
        ({"is_compacting": True}, ["~7", "~7", "~9"]),
        ({"has_many_prefixes": True}, [">=7", "7", "9"]),
        ({"has_many_keys": True}, ["7", "7", ">=9"]),
    ],
)
def test_only_a_count_is_shown_without_a_sign(state, cells):
    row = wire.Stored(name=b"a/", keys=7, old_revisions=9)
    fields = {"scanned_percent": 100, **state}
    found = wire.UsageResponse(total=row, prefixes=[row], history_keys=[row], **fields)
    *_, prefix, total, _, _, key = map(str.split, storage.report(found, []))
    assert [prefix[1], total[1], key[-2]] == cells
