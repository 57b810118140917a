"""Describes failed handshakes for logs.

The `other` argument names the remote side: "the client" or "the server".
"""

import ssl

from petcd.transport.rejections import Cause, Rejection

LEFT = Rejection("the client left during the TLS handshake", Cause.ABANDONED)
TOO_SLOW = Rejection("the TLS handshake took too long", Cause.ABANDONED)
_NOT_TLS = ("wrong version number", "record layer failure", "packet length too long")
"""The error reasons that OpenSSL reports when the first bytes received are not a TLS record."""
_UNTRUSTED = (18, 19, 20)
"""OpenSSL's X509_V_ERR codes: self-signed leaf, self-signed CA, unknown issuer."""


class HandshakeFailed(Exception):
    """A server's handshake with a client failed. The message says why."""

    def __init__(self, why: Rejection) -> None:
        super().__init__(why.text)
        self.why = why


def reason_of(error: ssl.SSLError, other: str) -> str:
    """Return a log message for an error raised by Python's `ssl` module. `other` names the remote
    side: "the client" or "the server"."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return describe_rejection(error, other)
    return describe((error.reason or str(error)).lower().replace("_", " "), other)


def certificate_of(other: str) -> str:
    """Return the start of every reason to reject a certificate."""
    return f"{other}'s certificate"


def rejection_for(reason: str) -> Rejection:
    """Translate the OpenSSL error reason of a server's failed handshake."""
    alert = reason.partition("alert ")[2]
    is_distrust = "certificate" in alert or alert == "unknown ca"
    return Rejection(describe(reason, "the client"), Cause.DISTRUST if is_distrust else Cause.OTHER)


def describe_rejection(error: ssl.SSLCertVerificationError, other: str) -> str:
    """Describe why the other side's certificate is not trusted."""
    text = f"{certificate_of(other)}: {error.verify_message.rstrip('.')}"
    return f"{text} (not signed by a trusted CA)" if error.verify_code in _UNTRUSTED else text


def describe(reason: str, other: str) -> str:
    """Turn an OpenSSL error reason into a log message. `other` names the remote side: "the client"
    or "the server"."""
    if reason in _NOT_TLS:
        return f"{other} does not speak TLS"
    _, is_alert, alert = reason.partition("alert ")
    return f"{other} ended the handshake: {alert}" if is_alert else reason


def text_of(error: BaseException) -> str:
    """Return the message for an error that a client got while connecting. If the server sent a TLS
    alert, the message has the same form as in Go: "remote error: tls: ..."."""
    reason = str(getattr(error, "reason", None) or error)
    _, alert, meaning = reason.partition("_ALERT_")
    if alert:
        return f"remote error: tls: {meaning.lower().replace('_', ' ')}"
    return reason.lower().replace("_", " ") if isinstance(error, ssl.SSLError) else reason
