"""The handoff between the event loop and the WAL thread."""

import queue
import threading
import time

import pytest

from petcd.server.durability.wal_thread import WalThread


class QueueLoop(queue.SimpleQueue):
    def call_soon_threadsafe(self, callback, *args):
        self.put(lambda: callback(*args))


@pytest.fixture
def loop():
    return QueueLoop()


@pytest.fixture
def thread(loop):
    thread = WalThread(loop)
    yield thread
    thread.stop()


def test_a_quick_job_runs_in_another_thread_and_needs_no_callback(thread, loop):
    threads = []
    assert thread.run(lambda: threads.append(threading.get_ident()), 30.0, pytest.fail)
    assert threads != [threading.get_ident()] and loop.empty()


def test_the_error_of_a_quick_job_is_raised(thread):
    with pytest.raises(ZeroDivisionError):
        thread.run(lambda: 1 / 0, 30.0, pytest.fail)


def test_a_job_that_hangs_does_not_block_the_loop_and_reports_its_error_later(thread, loop):
    resumed, errors = threading.Event(), []
    assert not thread.run(lambda: resumed.wait() / 0, 0.001, errors.append)
    resumed.set()
    loop.get(timeout=30)()
    assert [type(error) for error in errors] == [ZeroDivisionError]


def test_a_job_that_ends_as_the_wait_ends_is_reported_exactly_once(thread, loop):
    ran, reported = [], []
    for number in range(500):
        if thread.run(lambda: ran.append(time.sleep(0)), number % 100 / 1e6, reported.append):
            reported.append(None)
        else:
            loop.get(timeout=30)()
        assert len(ran) == len(reported) == number + 1
    assert loop.empty()


def test_stopping_waits_for_the_job(thread):
    ran = []
    thread.run(lambda: ran.append(time.sleep(0.02)), 0.0, lambda error: None)
    thread.stop()
    assert ran
