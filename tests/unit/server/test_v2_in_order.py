"""POSTs to a v2 directory whose in-order keys have the higher names that etcd gave them."""

import random

import pytest

from petcd.api.v2.endpoints import V2Endpoints
from petcd.core.member.apply import COMPACTION
from petcd.core.member.user_requests import ROLE_GRANT_PERMISSION
from petcd.core.raft.kinds import MessageType
from petcd.transport.http import HttpRequest
from petcd.wire.auth import AuthRoleGrantPermissionRequest, Permission
from petcd.wire.fast.hot import internal_request
from petcd.wire.kv import CompactionRequest
from tests.unit.server.test_v2_growing import FORM, Answer
from tests.unit.server.test_v2_users_of_cluster import READWRITE, Members

IMPORTED = 10**6


def number_of(node: dict) -> int:
    return int(node["key"][-20:])


class Queue:
    """The directory /q on three members, each with a watcher."""

    def __init__(self, cluster) -> None:
        self.cluster, self.user = cluster, ""
        cluster.run_until(lambda: all(node.published for node in cluster.nodes.values()))
        cluster.run(0.1)
        self.leader, self.followers = cluster.leader(), cluster.followers()
        self.events = {name: [] for name in cluster.nodes}
        self._endpoints, self._writes = {}, []
        for name, node in cluster.nodes.items():
            listeners = node.engine.watches.listeners
            listeners.v2.add(b"/q", True, True, 0, self.events[name].append)
            self._endpoints[name] = V2Endpoints(
                host=node.engine.runtime,
                watchers=listeners.v2,
                listings=listeners.listings,
                clock_ns=lambda: cluster.wall_start_ns,
                with_certificates=True,
            )

    def send(self, member, method, path="/q", form="") -> Answer:
        answer, target = Answer(), f"/v2/keys{path}"
        request = HttpRequest(method, target, FORM, form.encode(), "", common_name=self.user)
        self._endpoints[member].handle(request, answer, ())
        if path.startswith("/q"):
            self._writes.append((method, answer))
        return answer

    def load(self, number, form="") -> Answer:
        return self.send(self.leader, "PUT", f"/q/{number:020d}?prevExist=false", form)

    def node(self, answer) -> dict:
        self.cluster.run_until(lambda: answer.status)
        return answer.body["node"]

    def post(self) -> int:
        return number_of(self.node(self.send(self.leader, "POST")))

    def delete(self, number) -> None:
        self.node(self.send(self.leader, "DELETE", f"/q/{number:020d}"))

    @property
    def store(self):
        return self.cluster[self.leader].member.store

    def compact(self) -> None:
        runtime = self.cluster[self.leader].engine.runtime
        number, revision = runtime.next_request_id(), self.store.revision
        data = internal_request(number, COMPACTION, CompactionRequest(revision=revision).encode())
        runtime.propose(number, data, lambda context, outcome: None, None)
        self.cluster.run_until(lambda: self.store.finished_compact_revision == revision)

    def check(self) -> None:
        """Compare each watcher's events with the responses, and replay them on a model."""
        self.cluster.run(0.5)
        done = []
        for method, answer in self._writes:
            assert answer.status in ((200, 404) if method == "DELETE" else (201,)), answer.body
            if node := answer.body.get("node"):
                done.append((node["modifiedIndex"], answer.body["action"], node["key"]))
        done.sort()
        for events in self.events.values():
            assert [(e.index, e.action, e.node.path.decode()) for e in events] == done
        present, used = set(), set()
        for _, action, key in done:
            if action == "delete":
                present.remove(key)
            else:
                assert (action, key in used) == ("create", False), key
                assert key > max(present, default="")
                present.add(key)
                used.add(key)


@pytest.fixture
def queue(in_memory_cluster) -> Queue:
    return Queue(in_memory_cluster("a", "b", "c"))


@pytest.mark.parametrize("seed", range(6))
def test_racing_posts_and_deletes_have_one_event_each_and_keep_the_order(queue, seed) -> None:
    chance, cluster = random.Random(seed), queue.cluster
    delays_s = dict(zip("abc", chance.sample((0.0, 0.004, 0.02), 3), strict=True))
    cluster.net.extra_delay_s = lambda sender, receiver: delays_s[sender]
    queue.node(queue.load(IMPORTED if seed % 2 else 30))
    for step in range(150):
        member = chance.choice("abc")
        keys = cluster[member].member.store.keys_from(b"/q/0", b"/q0", 1000)
        if keys and chance.random() < (0.4 if step < 60 else 0.8):
            queue.send(member, "DELETE", chance.choice(keys).decode())
        else:
            queue.send(member, "POST", form=chance.choice(("value=1", "ttl=1000")))
        cluster.run(chance.choice((0.0, 0.001, 0.01)))
    queue.check()


@pytest.mark.parametrize("seed", range(6))
def test_a_post_gets_the_name_that_a_model_predicts(queue, seed) -> None:
    """The model knows nothing of compactions, restarts and leaders."""
    chance, cluster = random.Random(seed), queue.cluster
    present, given = set(chance.sample(range(10, 60), 3)), set()
    for number in present:
        queue.node(queue.load(number))
    for step in range(150):
        kind = chance.choices(("post", "delete", "compact", "restart"), (8, 9, 2, 1))[0]
        if kind == "post" or not step:
            expected = queue.store.revision + 1
            if expected <= max(present, default=0) or expected in given:
                expected = max(present | given) + 1
            assert queue.post() == expected, step
            present.add(expected)
            given.add(expected)
        elif kind == "delete" and present:
            present.remove(number := chance.choice((min, max))(present))
            queue.delete(number)
        elif kind == "compact":
            queue.compact()
        elif kind == "restart":
            chance.choice((cluster.stop, cluster.crash))(queue.leader)
            cluster.start(queue.leader)
            queue = Queue(cluster)


@pytest.mark.parametrize("other", ["DELETE", "POST"], ids=["a consumer", "another queue"])
def test_the_revision_becomes_the_name_again_under_pipelined_load(queue, other) -> None:
    queue.node(queue.load(30))
    queue.cluster.net.delay_s = 0.02
    posts, consumed = [], 0
    for step in range(100):
        posts.append(queue.send("abc"[step % 3], "POST", form="ttl=1000"))
        if other == "POST":
            queue.send(queue.leader, "POST", "/other")
        elif posts[consumed].status:
            queue.send(queue.leader, "DELETE", posts[consumed].body["node"]["key"])
            consumed += 1
        queue.cluster.run(0.008)
    queue.check()
    assert all(number_of(node) == node["createdIndex"] for node in map(queue.node, posts[-30:]))


def test_pipelined_posts_skip_the_names_that_an_emptied_directory_has_used(queue) -> None:
    queue.node(queue.load(30))
    used = [queue.post() for _ in range(3)]
    queue.node(queue.send(queue.leader, "DELETE", "/q?recursive=true"))
    queue.compact()
    posts = [queue.send(queue.leader, "POST") for _ in range(40)]
    numbers = [number_of(queue.node(post)) for post in posts]
    assert numbers == sorted(set(numbers) - set(used))


def test_a_named_post_follows_an_unapplied_post_after_many_nodes_expire(queue) -> None:
    for _ in range(30):
        queue.node(queue.send(queue.leader, "POST", "/other", "ttl=3"))
    log = queue.cluster[queue.leader].member.log
    queue.cluster.net.delay_s = 0.05
    queue.cluster.run_until(
        lambda: any(b"SYNC" in entry.data for entry in log.between(log.applied, log.last))
    )
    earlier, revision = queue.send(queue.leader, "POST"), queue.store.revision
    queue.load(revision + 1)
    assert queue.post() > number_of(queue.node(earlier)) > revision + 30


def test_the_highest_imported_name_is_not_reused_after_its_deletion(queue) -> None:
    for number in (IMPORTED, IMPORTED + 1):
        queue.node(queue.load(number))
    queue.delete(IMPORTED + 1)
    assert queue.post() == IMPORTED + 2


def test_a_delayed_post_does_not_sort_before_the_holder_of_a_lock(queue) -> None:
    net, held = queue.cluster.net, []
    imported, post = queue.node(queue.load(IMPORTED)), net.post
    forwarded = MessageType.TERM_PROP
    net.post = lambda *sent: held.append(sent) if sent[1].type == forwarded else post(*sent)
    queue.cluster.run(0.1)
    queue.send(queue.followers[0], "POST")
    queue.cluster.run_until(lambda: held)
    net.post = post
    released, _ = (queue.node(queue.send(queue.leader, "POST")) for _ in range(2))
    for node in (imported, released):
        queue.node(queue.send(queue.leader, "DELETE", node["key"]))
    post(*held[0])
    queue.check()


@pytest.mark.parametrize("pause_s", [0.0, 0.01], ids=["one batch", "several batches"])
def test_a_post_follows_the_keys_that_the_leader_has_not_applied(queue, pause_s) -> None:
    queue.cluster.net.delay_s = 0.05
    for _ in range(20):
        queue.send(queue.leader, "POST")
    for number in (30, 7 * 10**12 + IMPORTED):
        queue.load(number)
        queue.cluster.run(pause_s)
        queue.send(queue.leader, "POST")
    queue.check()


def test_a_named_post_follows_unapplied_posts_if_the_revision_exceeds_the_index(queue) -> None:
    revision = queue.cluster[queue.leader].member.applied_index + 5
    for node in queue.cluster.nodes.values():
        while node.member.store.revision < revision:
            node.member.store.put_plain(b"restored", b"")
    earlier = [queue.send(queue.leader, "POST") for _ in range(20)]
    queue.load(revision + 1)
    assert queue.node(queue.send(queue.leader, "POST"))["key"] > queue.node(earlier[-1])["key"]


def test_the_name_of_a_deleted_key_is_not_reused(queue) -> None:
    queue.node(queue.load(7 * 10**12))
    for member in "abc":
        node = queue.node(queue.send(member, "POST"))
        queue.node(queue.send(member, "DELETE", node["key"]))
    queue.check()


@pytest.mark.parametrize("is_imported", [False, True])
def test_posts_keep_their_order_when_a_sentinel_is_deleted(queue, is_imported) -> None:
    older = [queue.node(queue.load(IMPORTED))] if is_imported else []
    sentinel = queue.node(queue.load(10**15 - 1))
    older.append(queue.node(queue.send(queue.leader, "POST")))
    queue.node(queue.send(queue.leader, "DELETE", sentinel["key"]))
    keys = [node["key"] for node in (*older, queue.node(queue.send(queue.leader, "POST")))]
    assert keys == sorted(keys)


def test_naming_a_post_reads_few_keys(queue, monkeypatch) -> None:
    """Each key is costly while a large write is half applied."""
    queue.node(queue.load(IMPORTED))
    store, limits = type(queue.cluster[queue.leader].member.store), []
    read = store.keys_from
    monkeypatch.setattr(store, "keys_from", lambda *given: limits.append(given[3]) or read(*given))
    for path in ("/ordinary", "/q"):
        queue.node(queue.send(queue.leader, "POST", path))
    assert max(limits) == 1


def test_posts_keep_their_order_across_leadership_transfers(queue) -> None:
    cluster = queue.cluster
    queue.node(queue.load(IMPORTED))
    for successor in (*queue.followers, queue.leader):
        for step in range(12):
            if step == 3:
                cluster[cluster.leader()].member.node.transfer_leader(cluster[successor].id)
            for member in "abc":
                queue.send(member, "POST")
            cluster.run(0.001)
        queue.check()
        assert cluster.leader() == successor


def test_a_leader_examines_the_entries_that_replaced_its_own(queue) -> None:
    cluster, first = queue.cluster, queue.leader
    cluster.net.cut(first)
    for _ in range(10):
        queue.send(first, "POST")
        cluster.run(0.01)
    cluster.run_until(lambda: cluster.leader(besides=first))
    cluster.net.heal()
    cluster.run(1.0)
    cluster[cluster.leader()].member.node.transfer_leader(cluster[first].id)
    cluster.run_until(lambda: cluster[first].member.is_primary)
    cluster.net.delay_s = 0.05
    imported = queue.load(IMPORTED)
    cluster.run(0.01)
    assert queue.node(queue.send(first, "POST"))["key"] > queue.node(imported)["key"]


def test_a_post_keeps_its_options_and_follows_every_stored_name(queue) -> None:
    for number, form in ((5, ""), (3 * 10**12 + 500, ""), (5 * 10**12 + 500, "dir=true")):
        queue.node(queue.load(number, form))
    file = queue.node(queue.send(queue.followers[0], "POST", form="value=a&ttl=90&prevExist=true"))
    directory = queue.node(queue.send(queue.followers[1], "POST", form="dir=true&recursive=true"))
    assert (file["value"], file["ttl"], directory["dir"]) == ("a", 90, True)
    queue.check()


@pytest.mark.parametrize("directory", ["/q", ""])
def test_only_a_higher_in_order_name_keeps_the_revision_from_being_the_name(queue, directory):
    def write(method, name=""):
        return queue.node(queue.send(queue.followers[0], method, f"{directory}/{name}"))

    for name in ("007", "9" * 20, f"{IMPORTED - 1:020d}.bak", f"{IMPORTED:020d}"):
        imported = write("PUT", name)
    named = write("POST")
    assert named["key"] > imported["key"]
    for node in (imported, named):
        write("DELETE", node["key"][-20:])
    node = write("POST")
    assert node["key"] == f"{directory}/{node['createdIndex']:020d}"


@pytest.mark.parametrize(("end", "status"), [(b"/q0", 201), (b"/q/%020d" % IMPORTED, 401)])
def test_a_user_needs_permission_for_the_chosen_name(in_memory_cluster, end, status) -> None:
    members = Members(in_memory_cluster("a", "b", "c"))
    permission = Permission(permType=READWRITE, key=b"/q/", range_end=end)
    grant = AuthRoleGrantPermissionRequest(name="some", perm=permission)
    members.change(ROLE_GRANT_PERMISSION, grant)
    queue = Queue(members.cluster)
    queue.user = "ann"
    queue.node(queue.load(IMPORTED - 1))
    answer = queue.send(queue.followers[0], "POST")
    queue.cluster.run_until(lambda: answer.status)
    assert answer.status == status
    queue.user = "root"
    assert queue.post() == IMPORTED + (status == 201)
