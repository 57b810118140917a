"""Draws clusters with random faults, and the surveys that doctor would make of them."""

from itertools import permutations
from random import Random
from typing import NamedTuple

from petcd.base.data_faults import Fault
from petcd.doctor.findings import Options
from petcd.doctor.survey import KeyHash, Probe, Survey, Surveyed
from petcd.server.observability.conditions import CONDITIONS
from petcd.wire import doctor as d
from tests.support.tools.doctor_surveys import (
    NEW,
    NOW_S,
    REAL,
    down,
    empty,
    frozen,
    up,
    with_backup,
)

_VOTING = ("serving", "hidden", "rejecting")  # Only its peers reach a hidden member.
_NOT_VOTING = ("stopped", "stopped", "frozen", "empty", "cut off", "rival", "never started")
_WAITS = (
    *(Fault.OTHER, Fault.CORRUPT, Fault.OUTDATED, Fault.AWAITS_VOLUME),
    *(Fault.NO_DONOR, Fault.NO_PEER, Fault.OTHER_HISTORY),
)
_EXIT_ERRORS = ("", "bind: address already in use")
_FLAGS = (
    *("config-file", "join", "join-user", "wal-dir", "backup-dir", "backup-key-file", "discovery"),
    *("cert-file", "trusted-ca-file", "peer-cert-file", "peer-trusted-ca-file", "peer-auto-tls"),
)
_INSTALLED = ("installed", "config-file", "join", "join-cert-file", "peer-trusted-ca-file")


class Drawn(NamedTuple):
    """`voting` names the voters that really acknowledge entries, whatever the survey shows."""

    survey: Survey
    options: Options
    is_empty: bool
    voting: set[str]
    quorum: int


def draw(seed: int) -> Drawn:
    return _Cluster(seed).drawn()


class _Cluster:
    def __init__(self, seed: int) -> None:
        self.random = random = Random(seed)
        self.pick = random.choice
        self.platform = self.pick(("hosts", "hosts", "installed", "installed", "pods", "etcd"))
        self.flags = _INSTALLED if self.platform == "installed" else random.sample(_FLAGS, 4)
        self.fault_rate = self.pick((0.01, 0.04, 0.15))
        self.revision, self.timeline = self.pick([(50, REAL)] * 5 + [(1, NEW)])
        self.voters = self.pick((1, 2, 3, 3, 3, 3, 4, 5, 5))
        kinds = ("serving",) * self.pick((3, 10, 40)) + _VOTING + _NOT_VOTING
        self.kinds = {n + 1: self.pick(kinds) for n in range(self.voters + self.pick((0, 0, 0, 1)))}
        self.running = [n for n, kind in self.kinds.items() if kind in _VOTING]
        self.voting = [n for n in self.running if n <= self.voters]
        self.quorum = self.voters // 2 + 1
        self.leader = self.pick(self.voting) if len(self.voting) >= self.quorum else 0

    def happens(self) -> bool:
        return self.random.random() < self.fault_rate

    def drawn(self) -> Drawn:
        members = [self.member(n) for n in self.kinds]
        for each, peer in permutations(members, 2):
            self.disturb_link(each.link(peer))
        serving = [each for each in members if each.status]
        survey = Survey(members, is_listed=not self.happens(), committed_index=5000)
        survey.is_quorum_confirmed = survey.is_listed and bool(serving)
        survey.has_auth = self.pick((True, True, False, None))
        survey.hashes = {each: KeyHash(50, 0, self.happens()) for each in serving}
        if self.happens() and self.happens():
            survey.clusters, survey.strays = {7: ["a:1"], 8: ["b:1"]}, [down(9)]
        survey.usage = self.pick(("", "most of the data is current keys"))
        variables = self.pick(((), (("ETCDCTL_CERT", "/my.pem"),)))
        options = Options(now_s=NOW_S, variables=variables, has_default_endpoint=self.happens())
        return Drawn(
            survey, options, self.revision == 1, {f"m{n}" for n in self.voting}, self.quorum
        )

    def member(self, n: int) -> Surveyed:
        each = self.member_of_kind(n, self.kinds[n])
        host = f"db-{n}.db-members.prod.svc" if self.platform == "pods" else f"h{n}"
        each.member.peerURLs, each.member.isLearner = [f"https://{host}:2380"], n > self.voters
        each.unit = self.pick(("", f"the unit on h{n} is active"))
        each.host_differences = self.pick(("", f"h{n} differs from the other hosts"))
        if each.facts:
            self.describe(each)
            self.disturb(each)
            if each.status:
                self.disturb_status(each)
            if self.platform == "etcd" and each.status:
                each.facts = d.MemberFacts(status=each.status, etcd_version="3.7.0")
        return each

    def member_of_kind(self, n: int, kind: str) -> Surveyed:
        each = down(n)
        if kind in ("serving", "cut off"):
            leader = self.leader if kind == "serving" else 0
            each = up(n, leader=leader, revision=self.revision, timeline=self.timeline)
        elif kind == "rival":
            each = up(n, leader=0, revision=self.pick((1, 40, 60)), timeline=0xC)
        elif kind == "frozen":
            each = frozen(n)
        elif kind == "hidden":
            each = self.pick((down, frozen))(n)
            each.relayed = self.pick((None, up(n).facts))
        elif kind == "rejecting":
            each.error = self.pick(("x509: has expired", "remote error: tls: bad certificate"))
        elif kind == "empty":
            each = empty(n, self.pick(("bootstrapping", "waiting", "loading")))
            each.state.fault = each.state.reason = str(self.pick(_WAITS))
        elif kind == "never started":
            each.member.name, each.member.clientURLs = "", []
        return each

    def describe(self, each: Surveyed) -> None:
        facts, state = each.facts, each.state
        facts.heartbeat_ms, facts.election_ms, facts.is_complete = 100, 1000, True
        facts.petcd_version = "0.5.0" if self.happens() else "0.6.0"
        values = {name: f"/etc/{name}" for name in self.flags}
        if self.platform == "installed":
            values["peer-trusted-ca-file"] = "/etc/peer-ca.pem"
        values["listen-peer-urls"] = self.pick(("http://a:1", "https://a:1"))
        state.settings += [d.Setting(name=name, value=value) for name, value in values.items()]
        if state.runs_raft:
            state.last_index += self.pick((0, 1))
            state.peers = [
                d.PeerFacts(ID=n, is_dialed=self.pick((True, False))) for n in self.kinds
            ]
            reached = self.running if each.member.ID in self.running else []
            facts.connected = d.ConnectedPeers(IDs=reached, known=len(self.kinds) - 1)

    def disturb(self, each: Surveyed) -> None:
        facts, pick = each.facts, self.pick
        facts.shared = [d.Setting(name="max-txn-ops", value=str(self.happens()))]
        facts.sync_us = pick((200_000, 900_000)) if self.happens() else 1000
        for message, row in self.random.sample(list(CONDITIONS.items()), 8):
            if self.happens():
                one = d.ConditionFacts(code=row.code, severity=row.severity, message=message)
                one.peer = pick(list(self.kinds)) if row.peer else 0
                one.detail, one.path = pick(("", f"evidence <{row.code}>")), pick(("", "/a file"))
                facts.conditions.append(one)
        for use in ("cert-file", "trusted-ca-file"):
            days = pick((-1, 3, 20)) if self.happens() else 300
            facts.certificates.append(d.CertificateExpiry(use=use, unix_s=NOW_S + days * 86_400))
        for use in ("data", "backup"):
            free = pick((1, 1 << 29)) if self.happens() else 1 << 33
            each.disks.volumes.append(d.Volume(use=use, free_bytes=free, total_bytes=1 << 34))
        if pick((True, False)):
            problem = pick(("key", "unavailable", "gap", "ambiguous")) if self.happens() else ""
            with_backup(each, pick((50, 50, 55)), problem)
            facts.backup = d.BackupFacts(is_verification_failing=self.happens())
            facts.backup.age_ms = 99_000 if self.happens() else 0
        if self.happens():
            facts.invalid_settings = ["client-cert-auth"]
        if self.happens():
            each.disks.repairs = [d.SelfRepair(fault="corrupt", unix_s=NOW_S)]
            each.disks.set_aside = ["member.old-1"]
        if self.happens():
            facts.round_trips = [d.RoundTrip(ID=1, time_us=pick((200_000, 900_000)))]

    def disturb_status(self, each: Surveyed) -> None:
        status = each.status
        status.raftAppliedIndex = 0 if self.happens() else 5000
        status.dbSizeQuota = self.pick((100, 110))
        status.dbSize = status.dbSizeInUse = 99 if self.happens() else 10
        for alarm in ("NOSPACE", "CORRUPT"):
            if self.happens():
                status.errors.append(f"memberID:{self.pick((1, 2, 9))} alarm:{alarm}")
        if self.happens():
            each.probe = self.pick((None, Probe(True, "the write has timed out")))
        if self.happens():
            each.url, each.url_error = "http://tunnel:1", "no response"

    def disturb_link(self, link: d.PeerFacts) -> None:
        link.has_tls_error, link.is_one_way = self.happens(), self.happens()
        if self.kinds.get(link.ID) != "serving":
            link.error = self.pick(("", "i/o timeout"))
            link.last_stop = self.pick(("", d.CRASHED, d.SHUT_DOWN))
            if self.random.random() < 0.3:
                fault = self.pick(list(Fault))
                link.exit_fault, link.exit_case = str(fault.kind), str(fault)
                link.exit_error = self.pick(_EXIT_ERRORS)
