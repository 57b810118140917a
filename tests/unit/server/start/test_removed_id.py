"""What ends the record of a rebuilt host's removal."""

import asyncio
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from petcd.core.cluster import MemberInfo
from petcd.server.start import removed_id
from petcd.server.start.first_start import first_start_in
from petcd.server.start.initial_cluster import bootstrap_members, identity_of
from petcd.server.start.removed_id import IdRemoved, check_not_removed
from tests.support.members.startup_fakes import Peers, config_of, infos, initial_cluster, url


def test_only_a_host_that_ran_in_the_recovered_cluster_ends_the_record(monkeypatch, tmp_path):
    peers, directory = Peers(monkeypatch, removed_id), SimpleNamespace(member_path=tmp_path)
    config = config_of(joins=False, initial_cluster=initial_cluster(1, 2, 3))
    initial = bootstrap_members(config)
    cluster_id = identity_of(config, initial, with_auth=False).ClusterID

    def start_while_only(host, members):
        peers.pages.clear()
        peers.serve_members(host, members, cluster_id)
        asyncio.run(first_start_in(directory, config, peers, Mock()))

    survivor = MemberInfo(2, (url(2),), client_urls=("http://m2.invalid:2379",))
    with pytest.raises(IdRemoved):  # Host 3 has been added again, but has not started.
        start_while_only(2, [survivor, *infos(3)])
    with pytest.raises(IdRemoved):  # It boots with its old configuration instead.
        start_while_only(3, initial)
    start_while_only(2, initial)
    assert not any(tmp_path.iterdir())


def test_a_new_id_ends_the_record(monkeypatch, tmp_path):
    peers, directory = Peers(monkeypatch, removed_id), SimpleNamespace(member_path=tmp_path)
    IdRemoved(1, [url(2)]).record(directory)
    asyncio.run(check_not_removed(9, directory, peers))
    assert not any(tmp_path.iterdir())
