"""An HTTP/1.1 connection that switches to another protocol."""

from tests.unit.transport.http1.test_http1_server import GET, LIMITS, Site


def test_a_connection_that_is_switched_carries_anything() -> None:
    site, heard = Site(), []
    site.answer = lambda request, respond: respond.switch([(b"upgrade", b"talk")], heard.append)
    head = b"HTTP/1.1 101 Switching Protocols\r\nUpgrade: talk\r\n\r\n"
    assert site.say(GET + b"already") == head
    assert site.say(GET) == b"" and heard == [b"already", GET]
    respond = site.responders[0]
    respond.write(b"bare")
    assert site.take() == b"bare"
    respond.take_more(False)
    assert not site.engine.wants_input
    respond.take_more(True)
    site.engine.tick(site.now + 10 * LIMITS.idle_timeout_s)
    assert site.engine.wants_input and not site.engine.closed
    respond.end()
    assert site.engine.closed and not site.engine.half_close()


def test_a_switched_connection_is_not_read_while_its_client_takes_nothing() -> None:
    site = Site()
    site.answer = lambda request, respond: respond.switch([], respond.write)
    site.say(GET)
    engine, respond = site.engine, site.responders[0]
    engine.pause_writing()
    assert not engine.wants_input
    respond.take_more(True)
    assert not engine.wants_input
    respond.take_more(False)
    engine.resume_writing()
    assert not engine.wants_input
    respond.take_more(True)
    assert engine.wants_input


def test_a_failure_after_the_switch_ends_the_connection_and_is_reported() -> None:
    site, gone = Site(), []

    def fail(data: bytes) -> None:
        raise KeyError(data)

    site.answer = lambda request, respond: respond.switch([], fail)
    site.say(GET)
    site.responders[0].on_close = lambda: gone.append(True)
    site.say(b"x")
    assert site.failures == ["GET after a switch"]
    assert site.engine.closed and gone
