"""A log output that blocks delays no caller, and loses no line that fits into the queue."""

import threading

from petcd.server.observability.log import Logger


def test_lines_are_queued_while_the_output_blocks(monkeypatch):
    monkeypatch.setattr("petcd.server.observability.log.LINES_MAX", 3)
    monkeypatch.setattr("petcd.server.observability.log.FINAL_WAIT_S", 30.0)
    resumed, lines = threading.Event(), []
    log = Logger(level="info", style="console", outputs=())
    log._output = lambda line: lines.append((resumed.wait(5), line.split()[-1]))
    log.write_in_thread()
    for message in "abcde":
        log.info(message)
    resumed.set()
    log.close()
    assert lines == [(True, "a"), (True, "b"), (True, "c")]
