"""Decides which proposals a member accepts even when its memory budget is exhausted.

An operator frees memory by deleting and compacting keys, and must be able to log in first. Only
requests that add keys or leases are therefore rejected.
"""

from petcd.core.member.apply import LEASE_GRANT, PUT, TXN, V2, is_removal
from petcd.core.member.quota import txn_cost
from petcd.wire.codec import DecodeError
from petcd.wire.fast.hot import parse_internal
from petcd.wire.kv import TxnRequest
from petcd.wire.stepwise import is_light


def is_essential(data: bytes) -> bool:
    """Whether the entry payload `data` is known to add no keys and no leases."""
    try:
        _, field_number, body = parse_internal(data)
        if field_number == TXN:
            return is_light(TxnRequest, body) and not txn_cost(TxnRequest.decode(body))
        if field_number == V2:
            return is_removal(body)
    except DecodeError:  # the member's own attributes, in the form that etcd 3.4 understands
        return True
    return field_number not in (PUT, LEASE_GRANT)
