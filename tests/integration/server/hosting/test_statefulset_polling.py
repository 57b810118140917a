"""What the leader tells its reconciler about the number of replicas."""

import asyncio
from types import SimpleNamespace

from petcd.core.cluster import MemberInfo
from petcd.server.hosting import statefulset
from testkit.polling import async_wait_until


class HangingApi(statefulset.StatefulSet):
    """Reports one replica once, and never responds again."""

    def __init__(self):
        self._name, self.requests = "petcd", 0

    async def _request(self, group, resource, patch=b""):
        self.requests += not patch
        if self.requests > 1:
            await asyncio.Event().wait()
        return {"metadata": {}, "spec": {"replicas": 1}}


class Reconciler:
    waiting = "the member does not respond"

    def __init__(self):
        self.told = []

    retired = property(fset=lambda self, ids: self.told.append(ids))


def test_a_scale_down_stops_counting_while_the_api_server_hangs(monkeypatch):
    monkeypatch.setattr(statefulset, "POLL_S", 0.01)
    members = [MemberInfo(n + 1, (), f"petcd-{n}") for n in range(2)]
    member = SimpleNamespace(membership=SimpleNamespace(members=lambda: members))
    reconciler, api = Reconciler(), HangingApi()

    async def follow():
        group = SimpleNamespace(reconciler=reconciler, cluster_view=reconciler)
        api.follow(SimpleNamespace(member=member, autopilot=group, management=group))
        await async_wait_until(lambda: api.requests == 2)

    asyncio.run(follow())
    assert reconciler.told == [[2], []]
