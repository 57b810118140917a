"""Handles bare v2 requests: Raft entries that are not wrapped in an InternalRaftRequest.

etcd members publish their attributes and the cluster version with such requests:

    PUT /0/members/<id in hexadecimal>/attributes   {"name":"...","clientURLs":["..."]}
    PUT /0/version                                   3.5.0

Up to 3.5, etcd writes these two updates to the Raft log as bare requests, whereas petcd wraps them
in an InternalRaftRequest. Any other bare request comes from a client of etcd's v2 API and changes
etcd's separate v2 store. petcd members have no such store and ignore those requests.

etcd members before 3.5 only understand the bare form and crash on the wrapped form. In a cluster
with such members, petcd therefore publishes its own attributes in the bare form. petcd adds the
field `petcdVersion` to the JSON, and etcd ignores that field.

Source: etcd 3.5's apply_v2.go.
"""

import json
import re

from petcd.core.cluster import Membership, format_id
from petcd.core.member.publishing import PublishRequest
from petcd.wire.codec import DecodeError
from petcd.wire.fast.hot import parse_internal
from petcd.wire.v2request import Request

_ATTRIBUTES = re.compile(r"/0/members/([0-9a-fA-F]{1,16})/attributes")
_VERSION = "/0/version"
_PETCD_VERSION = "petcdVersion"


def request_id_of(data: bytes) -> int:
    """Return an entry's request ID, whether or not the entry is an InternalRaftRequest.

    Raises DecodeError.
    """
    try:
        return parse_internal(data)[0]
    except DecodeError:
        return Request.decode(data).ID


def apply_bare_request(request: Request, membership: Membership) -> bool:
    """Apply a member attribute or cluster version update. Return False for any other request."""
    conditional = request.PrevExist is not None or request.PrevIndex or request.PrevValue
    if request.Method != "PUT" or conditional:
        return False
    if request.Path == _VERSION:
        membership.set_version(request.Val)
        return True
    match = _ATTRIBUTES.fullmatch(request.Path)
    if match is None:
        return False
    try:
        attributes = json.loads(request.Val)
    except ValueError:
        return False
    if not isinstance(attributes, dict):
        return False
    name, urls = attributes.get("name") or "", attributes.get("clientURLs") or ()
    petcd_version = str(attributes.get(_PETCD_VERSION) or "")
    membership.publish(int(match[1], 16), str(name), [str(url) for url in urls], petcd_version)
    return True


def bare_publication(request_id: int, request: PublishRequest) -> bytes:
    """Encode a member's attributes as an unwrapped v2 request, for etcd before 3.5."""
    published = request.member_attributes
    assert published is not None, request
    attributes = {
        "name": published.name,
        "clientURLs": published.client_urls,
        _PETCD_VERSION: request.petcd_version,
    }
    return Request(
        ID=request_id,
        Method="PUT",
        Path=f"/0/members/{format_id(request.member_ID)}/attributes",
        Val=json.dumps(attributes, separators=(",", ":")),
    ).encode()
