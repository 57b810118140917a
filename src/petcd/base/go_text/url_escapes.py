"""Decodes the percent escapes of URLs and forms without a Python loop over the escapes."""

from binascii import a2b_qp

# `_ZEROS` maps every hexadecimal digit to 0, so that every valid escape becomes %00.
_ZEROS = bytes.maketrans(b"123456789abcdefABCDEF", b"0" * 21)
_QUOTED_PRINTABLE = bytes.maketrans(b"%", b"=")


def find_bad_escape(text: bytes) -> int:
    """Return the offset of the first invalid percent escape, or -1 if there is none."""
    if text.find(b"%") < 0:
        return -1
    zeros = text.translate(_ZEROS)
    if zeros.count(b"%00") == zeros.count(b"%"):
        return -1
    return zeros.replace(b"%00", b"000").find(b"%")


def decode_escapes(text: bytes) -> bytes:
    """Decode the percent escapes in `text`. The caller must have checked that all are valid.

    For speed, this converts the text to quoted-printable, which Python decodes in C.
    Quoted-printable has the same escapes, but with `=` instead of `%`.
    """
    if text.find(b"%") < 0:
        return text
    return a2b_qp(text.replace(b"=", b"%3D").translate(_QUOTED_PRINTABLE))
