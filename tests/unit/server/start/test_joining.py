"""The decisions of a member that runs with `--join`, against a scripted cluster."""

import asyncio

import pytest

from petcd.client import errors, methods
from petcd.core.cluster import MemberInfo
from petcd.core.cluster.join_rules import marked_for_promotion
from petcd.server.config.flag_texts import ConfigError
from petcd.server.config.settings import default_config, load_config
from petcd.server.observability.log import Logger
from petcd.server.start.join_steps import Joining, open_channel
from petcd.server.start.record import JoinRecord
from petcd.wire.cluster import Member, MemberAddResponse, MemberListResponse
from petcd.wire.header import ResponseHeader
from petcd.wire.join_request import JoinRequest

URL = "http://new:2380"
CLUSTER_ID, NEW_ID, OLD_ID = 7, 99, 1 << 60
FIRST = MemberInfo(1, ("http://first:2380",), "first")
JOIN = "--join=http://127.0.0.1:1"


class GaveUp(Exception):
    pass


class Lines(Logger):
    def __init__(self):
        super().__init__(level="info", style="json", outputs=())
        self.reasons = []

    def _write(self, level, message, fields):
        if "reason" in fields:
            self.reasons.append(fields["reason"])


class Cluster:
    """A `Link` whose MemberAdd and MemberPromote fail with `failures` first."""

    is_current = False

    def __init__(self, *members, failures=()):
        self.members, self.failures = [FIRST, *members], list(failures)
        self.requests, self.saved, self.log, self.time_s = [], [], Lines(), 0.0
        config = default_config("/", name="new", initial_advertise_peer_urls=(URL,))
        self.joining = Joining(config, self, self.log)

    def now_s(self):
        return self.time_s

    async def pause(self, span_s):
        self.time_s += span_s
        if self.time_s > 12:
            raise GaveUp

    async def check_peers(self, cluster_id, members):
        pass

    async def has_reconciler(self, cluster_id, members):
        return self.is_current

    async def call(self, path, request):
        header = ResponseHeader(cluster_id=CLUSTER_ID)
        listed = [
            Member(ID=m.id, name=m.name, peerURLs=list(m.peer_urls), isLearner=m.is_learner)
            for m in self.members
        ]
        if path == methods.MEMBER_LIST:
            return MemberListResponse(header=header, members=listed).encode()
        self.requests.append(JoinRequest.decode(request) if path == methods.MEMBER_ADD else path)
        if self.failures:
            raise self.failures.pop(0)
        return MemberAddResponse(header=header, member=Member(ID=NEW_ID)).encode() * (
            path == methods.MEMBER_ADD
        )

    def add(self, record=None):
        return asyncio.run(self.joining.add(record, self.saved.append)).identity.NodeID


def own(member_id=OLD_ID, name="", is_learner=False):
    return MemberInfo(member_id, (URL,), name, is_learner=is_learner)


@pytest.mark.parametrize(
    ("old", "wants_vote"),
    [
        (own(name="new"), True),
        (own(), True),  # may have voted before it published its name
        (own(marked_for_promotion(OLD_ID), is_learner=True), True),
        (own(marked_for_promotion(OLD_ID), "new", is_learner=True), True),
        (own(is_learner=True), False),
        (own(name="new", is_learner=True), False),
    ],
)
def test_a_member_without_data_never_takes_an_id_that_may_have_run(old, wants_vote):
    for is_resumed in (False, True):
        cluster, record = Cluster(old), JoinRecord(CLUSTER_ID, old.id, wants_vote)
        assert cluster.add(record if is_resumed else None) == NEW_ID
        assert [(r.replaces, r.wants_vote) for r in cluster.requests] == [(old.id, wants_vote)]
        assert cluster.saved == ([] if is_resumed else [record])


@pytest.mark.parametrize(
    ("old", "waits"),
    [
        ([own(name="new")], True),
        ([own(name="new", is_learner=True)], False),
        ([own()], False),
        ([], False),
    ],
)
def test_only_a_voter_that_has_run_is_kept_for_a_late_volume(old, waits):
    cluster = Cluster(*old)
    asyncio.run(cluster.joining.add(None, cluster.saved.append, 10))
    assert cluster.time_s == (10 if waits else 0) and len(cluster.requests) == 1
    assert any("waits 10s for its volume" in each for each in cluster.log.reasons) == waits


def test_a_member_that_crashed_after_member_add_takes_the_added_id():
    cluster = Cluster(own(5, is_learner=True))
    assert cluster.add(JoinRecord(CLUSTER_ID, 0, True)) == 5 and not cluster.requests


def test_a_restarted_member_replaces_a_learner_that_may_have_run_from_another_volume():
    cluster = Cluster(own(5, is_learner=True))
    cluster.is_current = True
    assert cluster.add(JoinRecord(CLUSTER_ID, 0, True)) == NEW_ID
    assert [request.replaces for request in cluster.requests] == [5]


def test_a_record_from_another_cluster_is_ignored():
    assert Cluster(own(5, is_learner=True)).add(JoinRecord(CLUSTER_ID + 1, 0, True)) == NEW_ID


def test_a_learner_of_an_operator_stays_a_learner_after_a_crash_between_removal_and_addition():
    cluster = Cluster()
    cluster.add(JoinRecord(CLUSTER_ID, OLD_ID, False))
    assert [(r.replaces, r.wants_vote) for r in cluster.requests] == [(0, False)]


@pytest.mark.parametrize(
    "other",
    [
        own(name="other"),
        MemberInfo(5, ("http://other:2380",), "new"),
        MemberInfo(5, (URL, "http://other:2380"), "new"),
    ],
)
def test_a_partial_match_is_an_error(other):
    cluster = Cluster(other)
    with pytest.raises(ConfigError, match="already has the member"):
        cluster.add()
    assert not cluster.requests


def test_a_corrected_peer_url_replaces_the_unfinished_join_unless_the_url_is_taken():
    stuck = MemberInfo(marked_for_promotion(OLD_ID), ("http://typo:2380",), "new", is_learner=True)
    cluster = Cluster(stuck)
    assert cluster.add() == NEW_ID and cluster.requests[0].replaces == stuck.id
    with pytest.raises(ConfigError, match="already has the member"):
        Cluster(stuck, own(5, "other")).add()


@pytest.mark.parametrize("old", [[], [own(5, "new")]])
@pytest.mark.parametrize("other_id", [OLD_ID, marked_for_promotion(OLD_ID)])
def test_a_member_waits_for_a_free_learner_slot_unless_a_reconciler_decides(other_id, old):
    cluster = Cluster(MemberInfo(other_id, ("http://other:2380",), "other", is_learner=True), *old)
    with pytest.raises(GaveUp):
        cluster.add()
    assert not cluster.requests
    assert len(cluster.log.reasons) == 3 and "the learner other" in cluster.log.reasons[0]
    cluster.is_current = True
    assert cluster.add() == NEW_ID


def test_temporary_rejections_are_retried_and_logged():
    failures = [
        errors.Unavailable("etcdserver: unhealthy cluster"),
        errors.FailedPrecondition("etcdserver: Peer URLs already exists"),
    ]
    cluster = Cluster(own(name="new"), failures=failures)
    assert cluster.add() == NEW_ID
    assert "five seconds" in cluster.log.reasons[0] and "member remove" in cluster.log.reasons[1]


def test_a_timeout_says_what_the_member_waits_for():
    cluster = Cluster(failures=[errors.out_of_time("", True)])
    assert cluster.add() == NEW_ID
    assert cluster.log.reasons[0].startswith("timed out: no cluster with a quorum")


@pytest.mark.parametrize(
    ("failure", "advice"),
    [
        (errors.PermissionDenied(errors.PERMISSION_DENIED), "root role"),
        (errors.FailedPrecondition("etcdserver: user name not found"), "root role"),
        (errors.Unimplemented("unknown service"), "not peer URLs"),
        (errors.out_of_time("x509: certificate signed by unknown authority", True), "ca-file"),
    ],
)
def test_a_wrong_configuration_ends_the_retries(failure, advice):
    with pytest.raises(ConfigError, match=advice):
        Cluster(failures=[failure]).add()


def test_a_learner_requests_its_promotion_only_when_it_keeps_up():
    cluster = Cluster()
    rounds = [(False, 0.0), (True, 3.0), (True, 0.5), (True, 0.0)]

    class Learner:
        id = NEW_ID

        def is_learner(self):
            return not cluster.requests

        async def catch_up(self):
            is_current, took_s = rounds.pop(0)
            cluster.time_s += took_s
            return is_current

    assert asyncio.run(cluster.joining.promote(Learner()))
    assert cluster.requests == [methods.MEMBER_PROMOTE] and not rounds


def password_in(path):
    config = load_config([JOIN, "--join-user=root", f"--join-password-file={path}"], {})
    return open_channel(config.join).credentials.password


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
@pytest.mark.parametrize("end", ["", "\n", "\r\n", "\n \n"])
def test_a_password_file_may_come_from_any_editor(tmp_path, encoding, end):
    (tmp_path / "password").write_bytes(f"s\xe9c ret {end}".encode(encoding))
    assert password_in(tmp_path / "password") == "s\xe9c ret "


@pytest.mark.parametrize("data", [None, b"", b"a\nb\n", b"\xff\xfd", b"x" * 5000])
def test_an_unusable_password_file_is_an_error(tmp_path, data):
    if data is not None:
        (tmp_path / "password").write_bytes(data)
    with pytest.raises(ConfigError, match="--join-password-file"):
        password_in(tmp_path / "password")


@pytest.mark.parametrize(
    ("flags", "text"),
    [
        ([JOIN, "--discovery-srv=example.com"], "cannot be used with --discovery-srv"),
        ([JOIN, "--proxy=on"], "not a member"),
        ([JOIN, "--name="], "requires a --name"),
        ([JOIN, "--join-cert-file=a"], "must be set together"),
        ([JOIN, "--join-user=root"], "must be set together"),
        ([JOIN, "--join-user=root:secret"], "only a name"),
        ([JOIN, "--join-user=a", "--join-password=b", "--join-password-file=c"], "only one"),
        (["--remove-dead-members-after=1s"], "at least 5 election timeouts"),
        (["--remove-dead-members-after=-1h"], "at least 5 election timeouts"),
        (["--min-cluster-size=0"], "must be >0"),
    ],
)
def test_flags_that_cannot_work_are_rejected(flags, text):
    with pytest.raises(ConfigError, match=text):
        load_config(flags, {})
