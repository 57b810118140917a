"""Members of one cluster in this process, on the simulator's loop and network.

The engine is the production one. Unlike in a simulator run, only the test injects faults: messages
take a millisecond, and syncs take no time unless a member's `slow_sync_s` says so.
"""

import math
import random
from collections import Counter
from itertools import permutations

from petcd.core.cluster import MemberInfo, cluster_id, member_id
from petcd.core.member.meta import load_applied
from petcd.server.config.settings import default_config
from petcd.server.engine import Engine
from petcd.server.observability.log import Logger
from petcd.server.peers.rafthttp.remote_requests import PeerHash
from petcd.server.process.loop_and_clocks import Environment
from petcd.server.start.opening import Opening
from petcd.storage.memory import MemoryBackend, MemoryStore
from petcd.storage.snapshots.store import settle_memory
from petcd.storage.wal.memory import MemoryWal
from petcd.wire.fast.hot import internal_request
from petcd.wire.internal import Metadata
from petcd.wire.kv import PutRequest
from sim.loop import Executor, Process, Schedule
from sim.network import LinkQuality, Port, Wires, assume_same_version

DELAY_S = 0.001
SNAPSHOT_S = 1.0
PUT = 4


class Loop(Schedule):
    """A schedule with the event loop methods of a process that never ends."""

    def __init__(self):
        super().__init__()
        process = Process(self, 0)
        self.time, self.call_at = process.time, process.call_at
        self.call_later = process.call_later
        self.call_soon = self.call_soon_threadsafe = process.call_soon


def worker(process, delay_s):
    """Return worker threads on which each job takes `delay_s()`."""
    return Executor(process, random.Random(1), 8, delay_s)


class WalWorker:
    """Runs a WAL job immediately if its delay is within the wait, and otherwise after the delay."""

    def __init__(self, process, delay_s):
        self._worker = worker(process, delay_s)
        self._delay_s = delay_s

    def run(self, job, wait_s, ended):
        if self._delay_s() <= wait_s:
            job()
            return True
        self._worker.submit(job).add_done_callback(lambda future: ended(future.exception()))
        return False


class Net:
    """Controls the simulator's `Wires` by member name.

    A test intercepts traffic by replacing `post`, `ask`, `post_snapshot` or `deliver_snapshot`.
    """

    def __init__(self, loop):
        self._loop = loop
        self.wires = Wires(random.Random(1))
        self.wires.rounds_arrivals = False
        # A request to a partitioned member fails immediately instead of timing out.
        self.wires.route = lambda *link: 0 if link in self.wires.cut else link[1]
        self.nodes = {}
        self.ports = {}  # of the latest process with each name
        self._cut = set()
        self._sent = Counter()
        self.delay_s = DELAY_S
        self.extra_delay_s = lambda sender, receiver: 0.0  # of one direction of one link
        self.doubles = False
        self.dropped_kinds = set()

    def cut(self, name):
        self._cut.add(name)
        self.update_links()

    def heal(self):
        self._cut.clear()
        self.update_links()

    def update_links(self):
        """Cut exactly the links of the members that are partitioned or do not run."""
        down = {
            id_ for id_, node in self.nodes.items() if node.name in self._cut or not node.running
        }
        links = {link for link in permutations(self.nodes, 2) if down.intersection(link)}
        self.wires.cut_links(links, self._loop.now_s)

    def sent_of(self, name):
        return self._sent[name]

    def post(self, sender, message):
        self._sent[sender] += 1
        if message.type not in self.dropped_kinds:
            self._set_delay(self.ports[sender].id, message.to)
            self.wires.transport(self.ports[sender], message)

    def ask(self, sender, member_id, target, body, done):
        port = self.ports[sender]
        self._set_delay(port.id, member_id)
        self._set_delay(member_id, port.id)
        Port.ask(port, member_id, target, body, math.inf, done)

    def post_snapshot(self, sender, message, body):
        self._loop.call_later(SNAPSHOT_S, self.deliver_snapshot, sender, message, body)

    def deliver_snapshot(self, sender, message, body):
        if self.nodes[message.from_].running:
            self.ports[sender].finish_snapshot(message, body, self._loop.now_s)

    def _set_delay(self, *link):
        self.wires.quality = LinkQuality(self.delay_s, 0.0, doubled=self.doubles, reordered=True)
        if all(member_id in self.nodes for member_id in link):
            self.wires.delays_s[link] = self.extra_delay_s(*(self.nodes[i].name for i in link))


class InterceptedPort(Port):
    """A port that sends through the replaceable methods of `Net`."""

    def __init__(self, net, node):
        super().__init__(net.wires, node.id, node.process)
        self._net, self._name = net, node.name
        net.ports[node.name] = self

    def send(self, messages):
        for message in messages:
            if message.to in self.peers:
                self._net.post(self._name, message)

    def send_snapshot(self, message, snapshot, size_bytes):
        self._net.post_snapshot(self._name, message, snapshot)

    def ask(self, member_id, target, body, timeout_s, done, token=b""):
        self._net.ask(self._name, member_id, target, body, done)


class Node:
    """One member: what it keeps on disk, and its present run."""

    def __init__(self, cluster, name, info, founders, directory):
        self.cluster = cluster
        self.name = name
        self.id = info.id
        self.config = default_config(directory, name=name, **cluster.settings)
        self.founders = founders
        self.store = MemoryStore()
        self.wal = None
        self.running = False
        self.published = False
        self.deaths = []
        self.told_of_removal = False
        self.slow_sync_s = 0.0
        self.work_s = lambda: 0.0  # added to the stopwatch, so that steps can take time

    @property
    def member(self):
        return self.engine.member

    def start(self, hosts=()):
        cluster = self.cluster
        self.process = process = Process(cluster.loop, 1, started_s=cluster.loop.now_s)
        opening = Opening(self.config, cluster.random.randrange)
        settle_memory(
            self.store,
            lambda staged: load_applied(staged)[0],
            lambda index: self.wal.start[0] == index,
        )
        backend = MemoryBackend(self.store)
        if self.wal is None:
            identity = Metadata(NodeID=self.id, ClusterID=cluster.id)
            self.wal = MemoryWal(identity.encode())
            if self.founders:
                opened = opening.found(self.wal, backend, identity, self.founders)
            else:
                opened = opening.join(self.wal, backend, identity)
        else:
            replay = self.wal.replay()
            opened = opening.reopen(
                self.wal, replay, self.wal.start, backend, lambda _: self.founders
            )
        environment = Environment(
            process,
            WalWorker(process, lambda: self.slow_sync_s),
            worker(process, lambda: 0.002),
            (worker(process, lambda: 0.06),),
            lambda: process.time() + self.work_s(),
            lambda: int(cluster.loop.now_s * 1e9) + cluster.wall_start_ns,
            cluster.random.randrange,
        )
        self.port = InterceptedPort(cluster.net, self)
        self.engine = Engine(
            opened=opened,
            network=self.port,
            environment=environment,
            config=self.config,
            log=cluster.log,
            die=self.deaths.append,
            removed=self._removed,
            calls=self.port,
            ask_versions=assume_same_version,
            ask_hash=self.port.ask_hash,
        )
        self.port.events = self.engine.replication.mailbox
        self.port.answer = lambda *request: self.engine.peer_requests.handle(*request)
        self.port.hash_kv = self._hash_kv
        self.published = False
        self._set_running(True)
        self.engine.start(self._publish, hosts)

    def _hash_kv(self, revision):
        if self.member.store.revision < revision:
            return None
        found, revision = self.member.store.hash_kv(revision)
        return PeerHash(revision, found.hash, found.compact_revision)

    def _set_running(self, is_running):
        self.running = is_running
        self.cluster.net.update_links()

    def _removed(self):
        self.told_of_removal = True

    def _publish(self):
        self.published = True

    def pause(self):
        """As by SIGSTOP; what is sent to the member meanwhile is lost."""
        self._set_running(False)
        self.process.pause(math.inf)

    def resume(self):
        self._set_running(True)
        self.process.resume()

    def end(self):
        self._set_running(False)
        self.process.end()


class Cluster:
    """Nodes by name; the time of all of them."""

    def __init__(self, names, directory, **settings):
        self.settings = settings
        self.loop = Loop()
        self.net = Net(self.loop)
        self.random = random.Random(1)
        self.log = Logger(level="fatal", style="json", outputs=())
        self.wall_start_ns = 1_700_000_000 * 10**9
        self._directory = directory
        self.nodes = {}
        infos = [MemberInfo(member_id([url(n)], "t"), (url(n),), n) for n in names]
        self.id = cluster_id(info.id for info in infos)
        for info in infos:
            self._place(info.name, info, infos)
        for name in names:
            self.start(name)

    def _place(self, name, info, founders):
        node = Node(self, name, info, founders, f"{self._directory}/{name}")
        self.nodes[name] = self.net.nodes[info.id] = node

    def __getitem__(self, name):
        return self.nodes[name]

    def join(self, name, info, hosts):
        """A member that the cluster has added starts for the first time."""
        self._place(name, info, ())
        self.nodes[name].start(hosts)

    def start(self, name):
        self.nodes[name].start()

    def stop(self, name):
        """A kill: what was written is kept."""
        self.nodes[name].wal.sync()
        self.nodes[name].end()

    def crash(self, name):
        """A loss of power: what was not synced is gone."""
        self.nodes[name].wal.lose_unsynced()
        self.nodes[name].end()

    def run(self, duration_s):
        end_s = self.loop.now_s + duration_s
        self.loop.call_at(end_s, lambda: None)
        while self.loop.now_s < end_s:
            self.loop.step()
            self._check()

    def run_until(self, condition, limit_s=5.0):
        end_s = self.loop.now_s + limit_s
        self.loop.call_at(end_s, lambda: None)
        while not condition():
            assert self.loop.now_s < end_s, f"not within {limit_s} s"
            self.loop.step()
            self._check()

    def _check(self):
        for node in self.nodes.values():
            if node.deaths:
                raise node.deaths[0]

    def leader(self, besides=None):
        leading = [
            (node.member.term, name)
            for name, node in self.nodes.items()
            if node.running and name != besides and node.member.is_leader
        ]
        return max(leading)[1] if leading else None

    def followers(self):
        leader = self.leader()
        return [name for name, node in self.nodes.items() if node.running and name != leader]

    def put(self, name, key, value, caller=None):
        """Propose a put at a member; the list returned gets the outcome."""
        outcome = []
        runtime = self.nodes[name].engine.runtime
        request_id = runtime.next_request_id()
        data = internal_request(request_id, PUT, PutRequest(key=key, value=value).encode())
        runtime.propose(request_id, data, lambda context, what: outcome.append(what), None, caller)
        return outcome

    def read(self, name, key):
        """A linearizable read at a member; the list returned gets the encoded pair or an error."""
        outcome = []
        member = self.nodes[name].member

        def serve(context, refusal):
            outcome.append(member.store.get(key) if refusal is None else refusal)

        self.nodes[name].engine.runtime.read(serve, None)
        return outcome


def url(name):
    return f"http://{name}:2380"
