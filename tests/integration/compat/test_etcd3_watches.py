"""The drop-in's watches where python-etcd3 would hang or stop, so that it cannot be compared."""

import gc
import os
import queue
import subprocess
import sys
import threading
import time

import pytest

import petcd
import petcd.compat.etcd3 as etcd3
from petcd.client.blocking import watcher
from petcd.compat.etcd3 import watching
from testkit.polling import wait_until

WAIT_S = 30


@pytest.fixture
def server():
    with petcd.Server() as server:
        yield server


@pytest.fixture
def etcd(server):
    with etcd3.client(port=server.port, timeout=WAIT_S) as client:
        yield client


class Inbox(queue.Queue):
    """A callback that collects the values of events, and exceptions."""

    def __call__(self, response):
        if isinstance(response, Exception):
            self.put(response)
        for event in getattr(response, "events", ()):
            self.put(event.value)

    def take(self, count=1):
        return [self.get(timeout=WAIT_S) for _ in range(count)]


def test_callbacks_run_in_the_order_of_the_writes_on_one_thread_for_the_clients_life(etcd):
    inbox, threads = Inbox(), set()

    def callback(response):
        threads.add(threading.current_thread())
        inbox(response)

    for _ in range(2):
        numbers = [etcd.add_watch_callback(key, callback) for key in "abc"]
        values = [b"%d" % number for number in range(30)]
        for key, value in zip("abcba" * 6, values, strict=True):
            etcd.put(key, value)
        assert inbox.take(30) == values
        for number in numbers:
            etcd.cancel_watch(number)
    assert len(threads) == 1


def test_a_callback_can_add_a_watch_wait_for_an_event_and_take_a_lock(etcd):
    inbox, holder = Inbox(), etcd.lock("lock")

    def callback(response):
        etcd.add_watch_callback("added", inbox)
        revision = etcd.put("added", "second").header.revision
        assert etcd.watch_once("added", start_revision=revision).value == b"second"
        assert not etcd.lock("lock").acquire(timeout=0.01)
        inbox(response)

    holder.acquire()
    etcd.add_watch_callback("a", callback)
    etcd.put("a", "first")
    assert inbox.take(2) == [b"first", b"second"]


def test_a_blocked_callback_delays_neither_iterators_nor_close_and_is_the_last_one(etcd):
    inbox, gate, threads = Inbox(), threading.Event(), []

    def callback(response):
        threads.append(threading.current_thread())
        inbox(response)
        gate.wait(WAIT_S)

    etcd.add_watch_callback("a", callback)
    etcd.put("a", "1")
    assert inbox.take() == [b"1"]
    events, _ = etcd.watch("a")
    etcd.put("a", "2")
    assert next(events).value == b"2"
    etcd.close()
    assert list(events) == [] and threads[0].is_alive()
    gate.set()
    wait_until(lambda: not threads[0].is_alive())
    assert inbox.empty()


def test_a_callback_that_raises_is_logged_and_one_that_exits_ends_only_its_watch(etcd, caplog):
    inbox = Inbox()
    etcd.add_watch_callback("a", lambda response: 1 / 0)
    etcd.add_watch_callback("a", lambda response: sys.exit())
    etcd.add_watch_callback("b", inbox)
    for key in "aab":
        etcd.put(key, "1")
    assert inbox.take() == [b"1"]
    assert (caplog.text.count("callback failed"), caplog.text.count("SystemExit")) == (2, 1)


@pytest.mark.parametrize(("events_max", "size"), [(5, 1), (50, 80_000)])
def test_the_backlog_of_a_blocked_callback_is_bounded_and_loses_nothing(
    etcd, monkeypatch, events_max, size
):
    monkeypatch.setattr(watching, "KEPT_EVENTS_MAX", events_max)
    inbox, gate = Inbox(), threading.Event()
    number = etcd.add_watch_callback("a", lambda response: gate.wait(WAIT_S) and inbox(response))
    values = [bytes([number]) * size for number in range(40)]
    marks, _ = etcd.watch("mark")
    for value in values:
        etcd.put("a", value)
        etcd.put("mark", "")
        next(marks)
    assert etcd.watcher._open[number].inbox.qsize() < 20
    gate.set()
    assert inbox.take(40) == values


def test_watches_resume_after_a_restart_and_can_be_cancelled_during_the_outage(server, etcd):
    inbox = Inbox()
    etcd.add_watch_callback("a", inbox)
    (events, _), (cancelled, cancel) = etcd.watch("a"), etcd.watch("a")
    etcd.put("a", "1")
    server.kill()
    cancel()
    server.restart()
    with server.client() as client:
        client.put("a", "2")
    assert inbox.take(2) == [next(events).value, next(events).value] == [b"1", b"2"]
    assert list(cancelled) == []


def test_a_watch_fails_if_the_cluster_has_lost_revisions():
    inbox = Inbox()
    with petcd.Server() as server, etcd3.client(port=(port := server.port)) as etcd:
        etcd.add_watch_callback("a", inbox)
        etcd.put("a", "1")
        assert inbox.take() == [b"1"]
        server.close()
        with petcd.Server(port=port):
            assert isinstance(inbox.take()[0], etcd3.exceptions.RevisionCompactedError)


def test_a_new_login_for_a_new_watch_does_not_end_a_quiet_watch():
    inbox = Inbox()
    with (
        petcd.Server(users={"root": "secret"}) as server,
        server.client() as root,
        etcd3.client(port=server.port, user="root", password="secret") as etcd,
    ):
        etcd.add_watch_callback("quiet", inbox)
        for value in "123":
            etcd.put("other", value)
        server.compact()
        root.users.disable()  # invalidates the tokens
        root.users.enable()
        etcd.add_watch_callback("new", inbox)
        for key in ("quiet", "new"):
            etcd.put(key, key)
            assert inbox.take() == [key.encode()]


def test_a_denied_watch_does_not_disturb_the_other_watches():
    inbox = Inbox()
    with (
        petcd.Server(users={"root": "secret", "ann": "secret"}) as server,
        server.client() as root,
        etcd3.client(port=server.port, user="ann", password="secret") as etcd,
    ):
        root.roles.add("reader")
        root.roles.grant("reader", "read", key="a")
        root.users.grant("ann", "reader")
        etcd.add_watch_callback("a", inbox)
        (first,) = etcd.watcher._watches.readers
        with pytest.raises(etcd3.exceptions.RpcError, match="permission denied"):
            etcd.add_watch_callback("b", inbox)
        wait_until(lambda: etcd.watcher._watches.readers == [first])
        root.put("a", "1")
        assert inbox.take() == [b"1"]


def test_the_clients_own_progress_requests_do_not_reach_a_callback(etcd, monkeypatch):
    monkeypatch.setattr(watcher, "SILENCE_S", 0.0)
    monkeypatch.setattr(watching, "TICK_S", 0.01)
    responses = queue.Queue()
    etcd.add_watch_callback("a", responses.put, progress_notify=True)
    time.sleep(0.1)
    etcd.put("a", "1")
    assert responses.get(timeout=WAIT_S).events


@pytest.mark.filterwarnings("ignore:.*fork.*:DeprecationWarning")
def test_a_forked_child_continues_an_iterator_and_runs_its_own_callbacks(etcd):
    inherited, own = Inbox(), Inbox()
    etcd.add_watch_callback("a", inherited)
    events, cancel = etcd.watch("a")
    etcd.put("a", "1")
    etcd.put("a", "2")
    assert next(events).value == b"1" and inherited.take(2)
    if (child := os.fork()) == 0:
        is_right = False
        try:
            threading.Timer(WAIT_S, cancel).start()
            etcd.add_watch_callback("a", own)
            etcd.put("a", "3")
            seen = [next(events).value, next(events).value, *own.take()]
            is_right = seen == [b"2", b"3", b"3"] and inherited.empty()
            etcd.close()
        finally:
            os._exit(0 if is_right else 1)
    assert os.waitpid(child, 0)[1] == 0
    assert [next(events).value, next(events).value, *inherited.take()] == [b"2", b"3", b"3"]


@pytest.mark.filterwarnings("ignore:.*unclosed.*:ResourceWarning")
def test_a_dropped_client_leaves_no_thread(server):
    before = set(threading.enumerate())
    etcd = etcd3.client(port=server.port)
    etcd.cancel_watch(etcd.add_watch_callback("a", print))
    events, _ = etcd.watch("a")
    started = {each for each in threading.enumerate() if each.name == "petcd client"} - before
    assert started
    del etcd, events, _
    wait_until(lambda: gc.collect() is None or not any(each.is_alive() for each in started))
    gc.collect()


def test_callbacks_and_iterators_work_with_gevent(server):
    program = f"""
from gevent import monkey; monkey.patch_all()
import queue, petcd.compat.etcd3 as etcd3
with etcd3.client(port={server.port}) as etcd:
    responses = queue.Queue()
    etcd.add_watch_callback("a", responses.put)
    events, cancel = etcd.watch("a")
    etcd.put("a", "1")
    print(next(events).value, responses.get().events[0].value)
"""
    command = [sys.executable, "-c", program]
    assert subprocess.check_output(command, text=True, timeout=WAIT_S) == "b'1' b'1'\n"
