"""How the state of a member of each release is read."""

import asyncio
import json
from types import SimpleNamespace

import pytest

from petcd.core.cluster.startup import Silence
from petcd.server.peers.member_reports import fetch_reports

REMOVED = {"empty": False, "state": "ready", "standing": "removed"}


def read(body: object):
    async def fetch(*request, timeout_s):
        return SimpleNamespace(status=200, body=json.dumps(body).encode())

    return asyncio.run(fetch_reports(SimpleNamespace(fetch=fetch), ["url"], 1.0))["url"]


@pytest.mark.parametrize(
    ("fields", "is_provisional"),
    [
        ({}, None),
        ({"provisional": True}, True),
        ({"provisional": False}, False),
    ],
)
def test_a_removal_is_in_doubt_unless_the_peer_rules_out_a_forgotten_flag(fields, is_provisional):
    assert read(REMOVED | fields).is_provisional is is_provisional


@pytest.mark.parametrize("body", [[], "ready", None, {}])
def test_other_json_is_no_report(body):
    assert isinstance(read(body), Silence)
