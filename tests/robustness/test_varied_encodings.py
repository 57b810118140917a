"""Unusually encoded requests to a petcd member neither stop etcd members nor change their data."""

import asyncio
import contextlib
import random

import pytest

from testkit.clusters import running_cluster, status
from testkit.connection import GrpcError
from tests.support.harness.external_tools import etcd_kind
from tests.support.protocols.varied_encodings import requests, varied

pytestmark = pytest.mark.timeout(300)


@pytest.mark.parametrize("series", ["3.5", "3.6", "3.7"])
def test_etcd_members_apply_varied_requests_as_petcd_does(series):
    async def check():
        chance = random.Random(series)
        async with running_cluster(["petcd", "petcd", etcd_kind(series)]) as cluster:
            connections = [await member.connect() for member in cluster.members[:2]]
            for number, (path, request) in enumerate(requests(chance, 1500)):
                with contextlib.suppress(GrpcError):
                    await connections[number % 2].call(path, varied(request, chance))
            for connection in connections:
                connection.close()
            await cluster.wait_healthy(30)
            revision = (await status(cluster.members[0])).header.revision
            hashes = await cluster.hashes(revision)
            assert revision > 400
            assert len({(each.hash, each.header.revision) for each in hashes.values()}) == 1

    asyncio.run(check())
