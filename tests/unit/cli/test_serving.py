"""Which unhandled errors of the event loop reach the log as a traceback."""

from unittest.mock import Mock

import pytest

from petcd.cli.serving import _exception_handler

CLOSED = "unable to perform operation on <TCPTransport closed=True>; the handler is closed"


@pytest.mark.parametrize(
    ("message", "error", "is_reported"),
    [
        ("Fatal error on SSL protocol", RuntimeError(CLOSED), False),
        ("Fatal error on SSL protocol", RuntimeError("a bug"), True),
        ("Future exception was never retrieved", ConnectionResetError(), False),
        ("Future exception was never retrieved", RuntimeError("a bug"), True),
        ("Exception in callback", RuntimeError(CLOSED), True),
    ],
)
def test_only_a_tls_flush_to_a_closed_socket_is_not_reported(message, error, is_reported) -> None:
    loop = Mock()
    _exception_handler(Mock())(loop, {"message": message, "exception": error})
    assert loop.default_exception_handler.called is is_reported
