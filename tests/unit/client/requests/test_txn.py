"""Encoding of transaction conditions and operations, and decoding of their responses."""

import pytest

from petcd.client.codecs import JSON, TEXT
from petcd.client.requests import txn
from petcd.client.requests.view import View
from petcd.client.results import DeleteResult, KeyValue, Page, PutResult, TransactionResult
from petcd.client.transactions import Delete, Get, Key, Put, Txn
from petcd.wire import kv as wire
from petcd.wire.header import ResponseHeader

VIEW = View(TEXT, "n/")
EQUAL, NOT_EQUAL = wire.CompareResult.EQUAL, wire.CompareResult.NOT_EQUAL
LESS, GREATER = wire.CompareResult.LESS, wire.CompareResult.GREATER
TARGET = wire.CompareTarget


class Lease:
    id = 77

    def __repr__(self) -> str:  # Appears in test IDs.
        return "Lease()"


def sent(call) -> wire.TxnRequest:
    request = wire.TxnRequest.decode(call.request)
    assert request.encode() == call.request
    return request


@pytest.mark.parametrize(
    ("condition", "expected"),
    [
        (Key("a").value == "3", {"result": EQUAL, "target": TARGET.VALUE, "value": b"3"}),
        (Key("a").value != b"3", {"result": NOT_EQUAL, "target": TARGET.VALUE, "value": b"3"}),
        (Key("a").version == 0, {"result": EQUAL, "target": TARGET.VERSION, "version": 0}),
        (Key("a").version > 1, {"result": GREATER, "target": TARGET.VERSION, "version": 1}),
        (Key("a").version >= 1, {"result": GREATER, "target": TARGET.VERSION, "version": 0}),
        (Key("a").version <= 1, {"result": LESS, "target": TARGET.VERSION, "version": 2}),
        (Key("a").revision < 9, {"result": LESS, "target": TARGET.MOD, "mod_revision": 9}),
        (
            Key("a").create_revision == 4,
            {"result": EQUAL, "target": TARGET.CREATE, "create_revision": 4},
        ),
        (Key("a").lease == 5, {"result": EQUAL, "target": TARGET.LEASE, "lease": 5}),
        (Key("a").lease == Lease(), {"result": EQUAL, "target": TARGET.LEASE, "lease": 77}),
    ],
    ids=str,
)
def test_conditions_read_like_python(condition, expected) -> None:
    [compare] = sent(txn.transaction(VIEW, Txn([condition]))).compare
    assert compare == wire.Compare(key=b"n/a", **expected)


def test_a_condition_may_be_on_all_keys_of_a_prefix() -> None:
    [compare] = sent(txn.transaction(VIEW, Txn([Key(prefix="a").version == 0]))).compare
    assert (compare.key, compare.range_end) == (b"n/a", b"n/b")


def test_conditions_are_not_joined_with_and() -> None:
    with pytest.raises(TypeError, match="pass a list"):
        assert Key("a").version == 0 and Key("b").version == 0


def test_an_unsupported_value_comparison_is_rejected() -> None:
    with pytest.raises(TypeError, match=">="):
        assert Key("a").value >= 3


@pytest.mark.parametrize(
    "wrong", [Txn([Key("a") == "3"]), Txn([], ["put a 3"]), Txn([], [], [Key("a")])], ids=str
)
def test_an_invalid_condition_or_operation_is_rejected_with_an_example(wrong) -> None:
    with pytest.raises(TypeError, match=r"Key\('a'\).value|Get, Put, Delete or Txn"):
        txn.transaction(VIEW, wrong)


def test_equal_json_is_equal_in_a_condition() -> None:
    condition = Key("a").value == {"b": 1, "a": 2}
    [compare] = sent(txn.transaction(View(JSON), Txn([condition]))).compare
    assert compare.value == b'{"a":2,"b":1}'


HEADER = ResponseHeader(revision=9)
STORED = wire.KeyValue(key=b"n/a", create_revision=4, mod_revision=8, version=2, value=b"v")
RANGE = wire.RangeResponse(header=HEADER, kvs=[STORED], count=1)


def test_each_operation_gets_its_kind_of_response() -> None:
    inner = Txn(then=[Get("a")])
    operations = [Get("a"), Get("b"), Get(prefix="a"), Put("a", "1"), Delete("a"), inner]
    call = txn.transaction(VIEW, Txn(then=operations))
    assert [op.which("request") for op in sent(call).success] == [
        *["request_range"] * 3,
        *("request_put", "request_delete_range", "request_txn"),
    ]
    nested = wire.TxnResponse(succeeded=True, responses=[wire.ResponseOp(response_range=RANGE)])
    answer = wire.TxnResponse(
        header=HEADER,
        succeeded=True,
        responses=[
            wire.ResponseOp(response_range=RANGE),
            wire.ResponseOp(response_range=wire.RangeResponse(header=HEADER)),
            wire.ResponseOp(response_range=RANGE),
            wire.ResponseOp(response_put=wire.PutResponse(header=HEADER)),
            wire.ResponseOp(
                response_delete_range=wire.DeleteRangeResponse(header=HEADER, deleted=1)
            ),
            wire.ResponseOp(response_txn=nested),
        ],
    )
    stored = KeyValue((b"a", 4, 8, 2, b"v", 0), TEXT)
    assert call.decode(answer.encode()) == TransactionResult(
        True,
        [
            *(stored, None, Page([stored], revision=9, count=1, more=False), PutResult(9)),
            *(DeleteResult(1, [], revision=9), TransactionResult(True, [stored], 0)),
        ],
        9,
    )


def test_responses_are_those_of_the_branch_that_ran() -> None:
    call = txn.transaction(VIEW, Txn(then=[Put("a", "1")], otherwise=[Get("a")]))
    answer = wire.TxnResponse(header=HEADER, responses=[wire.ResponseOp(response_range=RANGE)])
    result = call.decode(answer.encode())
    assert not result.succeeded and result.responses[0].value == "v"


@pytest.mark.parametrize(
    ("wanted", "reads"),
    [
        (Txn(then=[Get("a"), Txn(otherwise=[Get("b")])]), True),
        (Txn(then=[Get("a")], otherwise=[Delete("a")]), False),
        (Txn(then=[Txn(otherwise=[Put("b", "1")])]), False),
    ],
    ids=str,
)
def test_only_transactions_that_read_may_be_repeated(wanted, reads) -> None:
    assert txn.transaction(VIEW, wanted).reads is reads


def test_creating_and_replacing_have_their_condition() -> None:
    [compare] = sent(txn.create(VIEW, Put("a", "1"))).compare
    assert compare == wire.Compare(key=b"n/a", target=TARGET.CREATE, create_revision=0)
    call = txn.replace(VIEW, Put("a", "1"), revision=8)
    [compare] = sent(call).compare
    assert compare == wire.Compare(key=b"n/a", target=TARGET.MOD, mod_revision=8)
    assert call.decode(wire.TxnResponse(succeeded=True).encode()) is True
    with pytest.raises(TypeError, match="revision=0"):
        txn.replace(VIEW, Put("a", "1"), revision=0)
