"""The mark of the entries that a member proposes without a client."""

import pytest

from petcd.core.member.apply import PUT, V2
from petcd.wire.fast.hot import internal_request, parse_internal
from petcd.wire.kv import PutRequest
from petcd.wire.stamp import OWN_MARK, encode_stamp, has_own_mark, proposal_ms
from petcd.wire.v2request import Request

STAMP = encode_stamp(bytes(range(16)), 1234)
A_PUT = internal_request(1, PUT, PutRequest(key=b"key").encode())


@pytest.mark.parametrize(
    "data", [A_PUT, internal_request(1, V2, Request(Method="SYNC").encode(), "root", 3)]
)
def test_the_mark_changes_neither_the_request_nor_its_stamp(data):
    marked = data + OWN_MARK + STAMP
    assert has_own_mark(marked) and not has_own_mark(data + STAMP)
    assert (parse_internal(marked), proposal_ms(marked)) == (parse_internal(data), 1234)


@pytest.mark.parametrize(
    "data",
    [b"", STAMP, A_PUT + OWN_MARK, A_PUT + OWN_MARK + bytes(25), b"\xff" + OWN_MARK + STAMP],
    ids=["empty", "only a stamp", "no stamp", "another ending", "malformed"],
)
def test_the_mark_must_be_a_field_before_a_stamp(data):
    assert not has_own_mark(data)


@pytest.mark.parametrize(("imitation", "stamp"), [(OWN_MARK, STAMP), (OWN_MARK + STAMP, b"")])
def test_a_clients_value_or_user_name_cannot_imitate_the_mark(imitation, stamp):
    text, put = imitation.decode(errors="surrogateescape"), PutRequest(key=b"k", value=imitation)
    for data in (
        internal_request(1, PUT, b"", text),
        b"\x22%c%b" % (len(put.encode()), put.encode()),
    ):
        assert (data + stamp).endswith(OWN_MARK + STAMP)
        assert not has_own_mark(data + stamp)
