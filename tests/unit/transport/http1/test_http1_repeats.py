"""The cached parts of a connection's last request and response do not affect the next."""

import pytest

from tests.unit.transport.http1.test_http1_server import GET, POST, Site


@pytest.mark.parametrize("bytewise", [False, True])
def test_requests_with_identical_headers_keep_their_own_bodies(bytewise: bool) -> None:
    site = Site()
    longer = POST.replace(b": 5", b": 50") + b"!" * 45
    site.say(POST + POST.replace(b"hello", b"world") + longer + GET + GET + POST, bytewise)
    bodies = [b"hello", b"world", b"hello" + b"!" * 45, b"", b"", b"hello"]
    assert [request.body for request in site.requests] == bodies


def test_a_response_has_its_own_status_and_headers_whatever_the_last_one_had() -> None:
    site = Site(wait=True)
    headers = [(b"x-count", b"1")]
    for status, count in ((200, b"1"), (404, b"1"), (404, b"2")):
        headers[0] = (b"x-count", count)
        site.say(GET)
        site.responders[-1].send(status, headers, b"")
        first, second, *_ = site.take().split(b"\r\n")
        assert (int(first.split()[1]), second) == (status, b"X-Count: " + count)


def test_headers_that_change_places_or_number_are_written_as_given() -> None:
    site = Site(wait=True)
    a, b = (b"x-a", b"1"), (b"x-b", b"2")
    for headers in ([a, b], [b, a], [b], [b, b], [], [a, b], [a, (b"x-b", b"3")]):
        site.say(GET)
        site.responders[-1].send(200, headers, b"")
        lines = [line for line in site.take().split(b"\r\n") if line.startswith(b"X-")]
        assert lines == [name.upper() + b": " + value for name, value in headers]
