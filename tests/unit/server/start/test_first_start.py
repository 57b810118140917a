"""Who a member is when it starts for the first time, and what is refused."""

import asyncio
import json
import re

import pytest

from petcd.core.cluster import MemberInfo, format_id, is_promotion
from petcd.core.cluster.startup import RemoteCluster
from petcd.core.raft.changes import decode_conf_change, encode_conf_change
from petcd.core.raft.types import ConfChange, ConfChangeType, ConfState, Entry, EntryType, HardState
from petcd.server.config.flag_texts import ConfigError
from petcd.server.config.settings import default_config, load_config
from petcd.server.observability.log import Logger
from petcd.server.peers.rafthttp.remote_requests import Versions
from petcd.server.start.discovery.methods import discovered
from petcd.server.start.first_start import first_start, match_members
from petcd.server.start.force_new_cluster import force_single_member
from petcd.server.start.identity import IdentityCheck
from petcd.server.start.initial_cluster import (
    bootstrap_members,
    bootstrap_members_of,
    identity_of,
    parse_initial_cluster,
)
from petcd.server.start.join_steps import join_link
from petcd.server.start.versions import check_versions
from petcd.transport.http1.connection import TlsFailed
from petcd.transport.name_lookups import NameLookups
from tests.support.members.startup_fakes import config_of
from tests.support.raft.peer_endpoints import Lines
from tests.support.raft.peer_fakes import FakeClient, response

TWO = RemoteCluster(
    9, (MemberInfo(1, ("http://127.0.0.1:1",), "a"), MemberInfo(2, ("http://127.0.0.1:2",)))
)


def run(work):
    return asyncio.run(work)


def test_ids_are_found_by_the_peer_urls():
    flags = {"new": ("http://127.1:2",), "old": ("http://127.0.0.1:1",)}
    found = run(match_members(flags, TWO, NameLookups(), Lines()))
    assert found == {"old": 1, "new": 2}


@pytest.mark.parametrize(
    ("flags", "text"),
    [
        ({"a": ("http://127.0.0.1:1",)}, "member count is unequal"),
        (
            {"a": ("http://127.0.0.1:1",), "b": ("http://127.0.0.1:3",)},
            "no match found for existing member",
        ),
    ],
)
def test_flags_that_do_not_name_the_members_are_refused(flags, text):
    with pytest.raises(ConfigError, match=text):
        run(match_members(flags, TWO, NameLookups(), Lines()))


def test_a_cluster_of_another_version_is_not_joined():
    check_versions({1: Versions("3.5.1", "3.5.0"), 2: None})
    check_versions({1: Versions("3.5.1", "3.5.0"), 2: Versions("3.5.1", "not_decided")})
    for found in (
        {1: None},
        {1: Versions("3.5.1", "not_decided")},
        {1: Versions("3.8.1", "3.8.0"), 2: Versions("3.5.1", "3.5.0")},
    ):
        with pytest.raises(ConfigError, match="incompatible with current running cluster"):
            check_versions(found)


def test_members_that_would_end_are_not_joined():
    """etcd 3.4 panics at a request in the log that it does not know."""
    with pytest.raises(ConfigError, match=r"etcd 3\.4\.13 members, .* upgrade them to 3\.5 first"):
        check_versions({1: Versions("3.5.1", "3.4.0"), 2: Versions("3.4.13", "3.4.0")})


def test_a_founder_asks_on_when_another_cluster_answers_first(data_dir, tmp_path):
    """It lost its disk, and a member of its cluster knows; at another's URL an old cluster runs."""
    named = "default=http://localhost:2380,b=http://h:1,c=http://h:2"
    config = default_config(str(tmp_path), initial_cluster=named)
    identity = identity_of(config, bootstrap_members(config))
    client = FakeClient()

    def answer(url, target, body):
        if url == "http://h:1":
            member, cluster_id = MemberInfo(77, ("http://x:1",), "x", ("http://x:2",)), "77"
        else:
            member = MemberInfo(identity.NodeID, ("http://y:1",), "default", ("http://y:2",))
            cluster_id = format_id(identity.ClusterID)
        named = (b"x-etcd-cluster-id", cluster_id.encode())
        return response(200, b"[%s]" % member.to_json(), named)

    client.answer = answer
    check = IdentityCheck(config, data_dir, client, Logger(level="fatal", style="json", outputs=()))
    with pytest.raises(ConfigError, match="has already been bootstrapped"):
        run(first_start(config, check))


def test_an_added_member_takes_the_first_list_or_says_why_there_is_none(data_dir, tmp_path):
    named = "default=http://localhost:2380,b=http://h:1,c=http://h:2,d=http://h:3"
    config = default_config(str(tmp_path), initial_cluster=named, initial_cluster_state="existing")
    members = [
        MemberInfo(n, urls) for n, urls in enumerate(parse_initial_cluster(named).values(), 1)
    ]
    client, pages = FakeClient(), {}
    client.answer = lambda url, target, body: pages.get(url + target, TlsFailed("no certificate"))
    check = IdentityCheck(config, data_dir, client, Lines())
    with pytest.raises(ConfigError, match="from the given URLs; http://h:1: no certificate"):
        run(first_start(config, check))
    listed = b"[%s]" % b",".join(member.to_json() for member in members)
    for url, cluster_id in (("http://h:2", b"9"), ("http://h:3", b"8")):
        pages[f"{url}/members"] = response(200, listed, (b"x-etcd-cluster-id", cluster_id))
    pages["http://h:2/version"] = response(200, b'{"etcdserver":"3.5.1","etcdcluster":"3.5.0"}')
    identity = run(first_start(config, check)).identity
    assert (identity.NodeID, identity.ClusterID) == (1, 9)


@pytest.mark.parametrize(
    ("kinds", "expected"),
    [(("0.7.0", None), True), (("0.8.0", ""), False), ((None, None), False)],
)
def test_a_cluster_has_a_reconciler_if_only_petcd_voters_respond(kinds, expected):
    members = [MemberInfo(n, (f"http://h:{n}",), is_learner=n == 2) for n in range(3)]
    client, config = FakeClient(), config_of()

    def answer(url, target, body):
        kind = (*kinds, "")[int(url[-1])]
        versions = {"etcdserver": "3.5.1", "etcdcluster": "3.5.0", "petcd": kind}
        return response(503 if kind is None else 200, json.dumps(versions).encode())

    async def ask():
        async with join_link(config, client) as link:
            return await link.has_reconciler(9, members)

    client.answer = answer
    assert run(ask()) == expected


def test_only_a_founder_founds_again_what_it_began(tmp_path):
    config = default_config(str(tmp_path), initial_cluster="default=http://localhost:2380")
    identity = identity_of(config, bootstrap_members(config))
    identity.directory_id = 7  # as in every WAL that `create_member` writes
    assert len(bootstrap_members_of(config, identity)) == 1
    other = default_config(str(tmp_path), initial_cluster_token="other")
    assert bootstrap_members_of(other, identity) == []
    joining = default_config(str(tmp_path), initial_cluster_state="existing")
    assert bootstrap_members_of(joining, identity) == []


# -- alone ------------------------------------------------------------------------------------


def normal(index):
    return Entry(0, 3, index, b"x")


def changes_of(entries):
    found = [decode_conf_change(entry) for entry in entries]
    return [(change.type, change.node_id) for change in found if isinstance(change, ConfChange)]


def test_the_others_are_removed_after_the_whole_log():
    entries = [normal(i) for i in range(5, 11)]
    applied = 7, ConfState(voters=[1, 2, 3], learners=[4])
    kept, added, state = force_single_member(
        entries, HardState(3, 1, 8), applied, 2, ["http://me:1"]
    )
    assert kept == [*entries, *added]
    assert changes_of(added) == [(ConfChangeType.REMOVE_NODE, one) for one in (1, 3, 4)]
    assert [(entry.index, entry.term) for entry in added] == [(11, 3), (12, 3), (13, 3)]
    assert (state.term, state.vote, state.commit) == (3, 1, 13)


def test_a_member_of_no_configuration_adds_itself_first():
    applied = 2, ConfState(voters=[1])
    _, added, _ = force_single_member([normal(2)], HardState(3, 0, 2), applied, 9, ["http://me:1"])
    kinds = ConfChangeType.ADD_NODE, ConfChangeType.REMOVE_NODE, ConfChangeType.UPDATE_NODE
    assert changes_of(added) == list(zip(kinds, (9, 1, 9), strict=True))
    last = decode_conf_change(added[-1])
    assert MemberInfo.from_json(last.context).peer_urls == ("http://me:1",)
    assert all(decode_conf_change(entry).id for entry in added)


def test_a_learner_makes_itself_a_voter_before_the_voters_go():
    applied = 2, ConfState(voters=[1], learners=[4, 9])
    _, added, _ = force_single_member([normal(2)], HardState(3, 0, 2), applied, 9, ["http://me:1"])
    kinds = ConfChangeType.ADD_NODE, ConfChangeType.REMOVE_NODE, ConfChangeType.REMOVE_NODE
    assert changes_of(added) == list(zip(kinds, (9, 1, 4), strict=True))
    assert is_promotion(decode_conf_change(added[0]).context)


def test_every_member_that_an_unapplied_entry_names_is_removed():
    body = MemberInfo(5, ("http://e:1",)).to_json()
    change = ConfChange(ConfChangeType.ADD_NODE, 5, body, 77)
    from_log = encode(3, 4, change)
    gone = encode(3, 5, ConfChange(ConfChangeType.REMOVE_NODE, 1, b"", 78))
    uncommitted = encode(3, 6, ConfChange(ConfChangeType.ADD_NODE, 6, body, 79))
    applied = 3, ConfState(voters=[1, 2])
    entries = [normal(3), from_log, gone, uncommitted]
    _, added, _ = force_single_member(entries, HardState(3, 0, 5), applied, 2, [])
    assert changes_of(added) == [(ConfChangeType.REMOVE_NODE, one) for one in (1, 5, 6)]


def test_an_uncommitted_removal_of_the_forced_member_is_dropped():
    own = encode(3, 6, ConfChange(ConfChangeType.REMOVE_NODE, 2, b"", 78))
    entries = [normal(4), normal(5), own, normal(7)]
    applied = 4, ConfState(voters=[1, 2])
    kept, added, state = force_single_member(entries, HardState(3, 2, 4), applied, 2, [])
    assert kept == [*entries[:2], *added] and state.commit == 6
    assert changes_of(added) == [(ConfChangeType.REMOVE_NODE, 1)]


def encode(term, index, change):
    return Entry(EntryType.CONF_CHANGE, term, index, encode_conf_change(change))


@pytest.mark.parametrize(
    ("urls", "text"),
    [
        ("a=127.0.0.1:1", "URL scheme must be http, https, unix, or unixs: 127.0.0.1:1"),
        ("a=http://127.0.0.1", 'URL address does not have the form "host:port": http://127.0.0.1'),
        ("a=http://127.0.0.1:1/x", "URL must not contain a path: http://127.0.0.1:1/x"),
        ("a=http://h:1,b=http://h h:2", "invalid character in host name"),
    ],
)
def test_a_founder_has_urls_that_can_be_used(urls, text):
    with pytest.raises(ConfigError, match=re.escape(text)) as raised:
        parse_initial_cluster(urls)
    assert str(raised.value).startswith("error setting up initial cluster: ")


def test_who_joins_a_running_cluster_asks_no_discovery_service(tmp_path):
    url, data = "http://127.0.0.1:1/v2/keys/x", str(tmp_path)
    flags = ["--discovery", url, "--initial-cluster-state", "existing", "--data-dir", data]
    config = load_config(flags, {})
    with pytest.raises(ConfigError, match="discovery URL should not be set when joining"):
        run(discovered(config, Logger(level="fatal", style="json", outputs=())))


def test_a_member_that_has_not_started_has_no_name():
    """`member add` prints it so, for the next one that joins."""
    found = parse_initial_cluster("a=http://h:1,=http://h:2,c=http://h:3")
    assert found == {"a": ("http://h:1",), "": ("http://h:2",), "c": ("http://h:3",)}


def test_a_rejected_join_names_the_oldest_member_and_a_downgrade_that_etcd_accepts() -> None:
    with pytest.raises(ConfigError, match=r"it has etcd 3\.4\.9 members"):
        check_versions({1: Versions("3.10.0", "3.4.0"), 2: Versions("3.4.9", "3.4.0")})
    with pytest.raises(ConfigError, match=r"downgrade enable 3\.8`.*repeat down to 3\.7"):
        check_versions({1: Versions("3.9.1", "3.9.0")})
