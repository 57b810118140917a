"""The /v3/keys API: keys as URL paths, for curl and similar clients.

    GET /v3/keys/a                        the raw value, with its mod revision as the ETag
    GET /v3/keys/a, Accept: .../json      {"key":"a","create_revision":"2",...,"value":"1",...}
    GET /v3/keys/a?prefix                 {"revision":"9","kvs":[...],"more":false,"count":"2"}
    GET /v3/keys/a?prefix&watch           a watch as Server-Sent Events (`event_streams`)
    PUT /v3/keys/a                        {"revision":"10"}
    DELETE /v3/keys/a                     {"revision":"11","deleted":"1"}

If-Match and If-None-Match turn a write into a compare-and-swap on the key's revision. An error
response is one line of text that says what to do.
"""

from binascii import a2b_base64
from collections.abc import Iterator
from typing import Final

from petcd.api.errors import CallError
from petcd.api.json_gateway.calls import JsonSteps
from petcd.api.json_gateway.key_errors import (
    INDETERMINATE,
    SAFE,
    TEXT,
    describe_error,
    error_response,
)
from petcd.api.json_gateway.key_requests import KeyRequest, KeyRequestError
from petcd.api.json_gateway.method_calls import (
    CallMethod,
    HttpResponse,
    Portions,
    Watch,
)
from petcd.api.json_gateway.plain_text import write_plain
from petcd.api.json_gateway.responses import JSON
from petcd.api.json_gateway.shapes import Shape, shape_of
from petcd.api.json_gateway.streamed_json import json_portions
from petcd.api.json_gateway.writing import (
    AT_ONCE_BYTES,
    CONVERTED_BYTES,
    write_message,
    write_steps,
)
from petcd.transport.http import Header, HttpRequest
from petcd.transport.streamed_body import StreamedBody
from petcd.wire.auth import AuthenticateRequest, AuthenticateResponse
from petcd.wire.codec import Message
from petcd.wire.fast.hot_client import Pair, read_put, read_range
from petcd.wire.header import ResponseHeader
from petcd.wire.kv import (
    Compare,
    CompareResult,
    CompareTarget,
    DeleteRangeRequest,
    DeleteRangeResponse,
    KeyValue,
    PutRequest,
    RangeRequest,
    RangeResponse,
    RequestOp,
    TxnRequest,
    TxnResponse,
)
from petcd.wire.lease import LeaseGrantRequest, LeaseGrantResponse, LeaseRevokeRequest
from petcd.wire.ranges import prefix_end
from petcd.wire.watch import WatchCreateRequest

RANGE: Final = b"/etcdserverpb.KV/Range"
PUT: Final = b"/etcdserverpb.KV/Put"
DELETE: Final = b"/etcdserverpb.KV/DeleteRange"
TXN: Final = b"/etcdserverpb.KV/Txn"
GRANT: Final = b"/etcdserverpb.Lease/LeaseGrant"
REVOKE: Final = b"/etcdserverpb.Lease/LeaseRevoke"

_BYTES: Final[Header] = (b"content-type", b"application/octet-stream")
# Tells caches that the Accept header decides whether the response is the raw value or JSON.
_VARY: Final[Header] = (b"vary", b"accept")


async def serve_key(call: CallMethod, request: KeyRequest) -> HttpResponse | Watch:
    """Serve a /v3/keys request with the gRPC methods that `call` reaches.

    Returns the HTTP response, or the watch to open.
    """
    try:
        await log_in(call, request.headers)
        if request.method == "PUT":
            return await _put(call, request)
        if request.method == "DELETE":
            return await _delete(call, request)
        return await _get(call, request)
    except KeyRequestError as error:
        return error_response(error.status, str(error))
    except CallError as error:
        return error_response(
            *describe_error(error.code, error.text, request.method in ("PUT", "DELETE"))
        )


def _etag(revision: int) -> Header:
    return b"etag", b'"%d"' % revision


# -- reading ---------------------------------------------------------------------------------------


async def _get(call: CallMethod, request: KeyRequest) -> HttpResponse | Watch:
    if request.is_on("watch"):
        return await _watch(call, request)
    request.reject_parameters("requires ?watch", "prev_kv")
    if request.is_on("prefix"):
        return await _list(call, request)
    request.reject_parameters("requires ?prefix", "limit", "after", "keys_only")
    key = _one_key(request)
    response = await call(RANGE, RangeRequest(key=key, revision=request.number("rev")))
    pairs = read_range(response)[1]
    if not pairs:
        raise KeyRequestError(
            f"key {_shown(key)} not found; add ?prefix to list keys with this prefix", 404
        )
    return _one_pair(request, pairs[0])


def _one_pair(request: KeyRequest, pair: Pair) -> HttpResponse:
    key, created, modified, version, value, lease = pair
    headers = [_etag(modified), _VARY, *SAFE]
    if request.has_seen(modified):
        return HttpResponse(304, headers, b"")
    if request.wants_json():
        kv = KeyValue(
            key=key,
            create_revision=created,
            mod_revision=modified,
            version=version,
            value=value,
            lease=lease,
        )
        return HttpResponse(200, [JSON, *headers], _pair_json(kv.encode()))
    return HttpResponse(200, [_type_of(value), *headers], value)


def _pair_json(pair: bytes) -> bytes | JsonSteps:
    shape = shape_of(KeyValue, True)
    if len(pair) > CONVERTED_BYTES:
        return _with_newline(write_steps(shape, pair, 0, len(pair)))
    return write_message(shape, pair) + b"\n"


def _with_newline(steps: JsonSteps) -> JsonSteps:
    return [*(yield from steps), b"\n"]


def _type_of(value: bytes) -> Header:
    try:
        value.decode()
    except UnicodeDecodeError:
        return _BYTES
    return TEXT


async def _list(call: CallMethod, request: KeyRequest) -> HttpResponse:
    prefix, after = request.key, request.text("after")
    wanted = RangeRequest(
        key=max(prefix, after + b"\0") if after else prefix or b"\0",
        range_end=prefix_end(prefix),
        revision=request.number("rev"),
        limit=request.number("limit"),
        keys_only=request.is_on("keys_only"),
    )
    response = await call(RANGE, wanted)
    if isinstance(response, StreamedBody):
        return HttpResponse(200, [JSON, *SAFE], Portions(response, _streamed_page(response)))
    return HttpResponse(200, [JSON, *SAFE], page(response))


async def _watch(call: CallMethod, request: KeyRequest) -> Watch:
    request.reject_parameters("cannot be used with ?watch", "limit", "after", "keys_only")
    prefix = request.is_on("prefix")
    key = request.key or b"\0" if prefix else _one_key(request)
    end = prefix_end(request.key) if prefix else b""
    last, start = request.last_event(), request.number("rev")
    if last:
        response = await call(RANGE, RangeRequest(key=key, range_end=end, count_only=True))
        start = last + 1 if last <= read_range(response)[0] else 0
    wanted = WatchCreateRequest(
        key=key,
        range_end=end,
        start_revision=start,
        progress_notify=True,
        prev_kv=request.is_on("prev_kv"),
    )
    return Watch(wanted, has_missed=last > 0 and not start)


def _without_header() -> Shape:
    shape = Shape(RangeResponse, True)
    whole = shape_of(RangeResponse, True)
    shape.zeros = whole.zeros
    shape.by_tag = {tag: row for tag, row in whole.by_tag.items() if row.name != "header"}
    return shape


_page: Final = _without_header()


def page(response: bytes) -> bytes | JsonSteps:
    """Convert a RangeResponse to JSON, with a `revision` field in place of the header."""
    start = _page_start(response)
    if len(response) > AT_ONCE_BYTES:
        return _long_page(start, write_steps(_page, response, 0, len(response)))
    return start + write_message(_page, response)[1:] + b"\n"


def _page_start(response: bytes) -> bytes:
    header = RangeResponse.decode(response[: response[1] + 2]).header if response else None
    return b'{"revision":"%d",' % (ResponseHeader() if header is None else header).revision


def _streamed_page(response: StreamedBody) -> Iterator[bytes]:
    start = _page_start(response.peek())
    for portion in json_portions(_page, response):
        if start and portion:
            portion, start = start + portion[1:], b""
        yield portion
    yield b"\n"


def _long_page(start: bytes, steps: JsonSteps) -> JsonSteps:
    _, comma_less, *parts = yield from steps
    return [start, comma_less, *parts, b"\n"]


# -- writing ---------------------------------------------------------------------------------------


def _one_key(request: KeyRequest) -> bytes:
    if not request.key:
        raise KeyRequestError(
            "no key given: use /v3/keys/KEY or ?key=KEY, or ?prefix to list all keys"
        )
    return request.key


def _shown(key: bytes) -> str:
    return write_plain(key).decode()


def _condition(request: KeyRequest, key: bytes) -> Compare | None:
    """Return the comparison for a conditional write, or None for an unconditional write."""
    seen, unseen = request.revision_in(b"if-match"), request.revision_in(b"if-none-match")
    if seen is not None and unseen is not None:
        raise KeyRequestError("If-Match and If-None-Match cannot be used together")
    if unseen:
        raise KeyRequestError(
            "If-None-Match on a write must be *, which requires that the key does not exist"
        )
    if unseen == 0:
        return Compare(key=key, target=CompareTarget.CREATE, create_revision=0)
    if seen == 0:
        exists = CompareResult.GREATER
        return Compare(key=key, target=CompareTarget.CREATE, result=exists, create_revision=0)
    return None if seen is None else Compare(key=key, target=CompareTarget.MOD, mod_revision=seen)


async def _run_if(
    call: CallMethod, condition: Compare, operation: RequestOp
) -> tuple[int, Message]:
    """Run `operation` in a transaction if `condition` holds; otherwise fail with status 412.

    Return the store revision after the transaction and the operation's response.
    """
    now = RangeRequest(key=condition.key, keys_only=True)
    txn = TxnRequest(
        compare=[condition], success=[operation], failure=[RequestOp(request_range=now)]
    )
    response = TxnResponse.decode(await call(TXN, txn))
    assert response.header is not None
    done = response.responses[0]
    if response.succeeded:
        result = done.response_put or done.response_delete_range
        assert result is not None
        return response.header.revision, result
    assert done.response_range is not None
    kvs, shown = done.response_range.kvs, _shown(condition.key)
    if not kvs:
        raise KeyRequestError(f"key {shown} does not exist; use If-None-Match: * to create it", 412)
    revision = kvs[0].mod_revision
    raise KeyRequestError(
        f'key {shown} is at revision {revision}: read it, then retry with If-Match: "{revision}"',
        412,
    )


async def _put(call: CallMethod, request: KeyRequest) -> HttpResponse:
    key = _one_key(request)
    condition = _condition(request, key)
    lease, ttl_s = request.number("lease"), request.number("ttl")
    if lease and ttl_s:
        raise KeyRequestError("?ttl creates a new lease: use ?ttl or ?lease, not both")
    if ttl_s:
        lease = LeaseGrantResponse.decode(await call(GRANT, LeaseGrantRequest(TTL=ttl_s))).ID
    put = PutRequest(key=key, value=request.value, lease=lease)
    try:
        if condition is None:
            revision, _ = read_put(await call(PUT, put))
        else:
            revision, _ = await _run_if(call, condition, RequestOp(request_put=put))
    except (CallError, KeyRequestError) as error:
        is_indeterminate = isinstance(error, CallError) and error.code in INDETERMINATE
        # Keep the lease if the put may have been applied: revoking it would delete the key.
        if ttl_s and not is_indeterminate:
            await _revoke_unused(call, lease)
        raise
    lease_field = b',"lease":"%d"' % lease if lease else b""
    return HttpResponse(
        200, [JSON, _etag(revision), *SAFE], b'{"revision":"%d"%b}\n' % (revision, lease_field)
    )


async def _revoke_unused(call: CallMethod, lease: int) -> None:
    """Revoke the lease that was granted for a put that then failed. Errors are ignored because the
    lease expires anyway."""
    try:
        await call(REVOKE, LeaseRevokeRequest(ID=lease))
    except CallError:
        pass


async def _delete(call: CallMethod, request: KeyRequest) -> HttpResponse:
    prefix = request.is_on("prefix")
    if prefix and not request.key and not request.names_key:
        raise KeyRequestError("this would delete every key: to confirm, use /v3/keys?key=&prefix")
    key = request.key or b"\0" if prefix else _one_key(request)
    wanted = DeleteRangeRequest(key=key, range_end=prefix_end(request.key) if prefix else b"")
    condition = _condition(request, key)
    if condition is not None and prefix:
        raise KeyRequestError("If-Match and If-None-Match cannot be used with ?prefix")
    if condition is not None:
        operation = RequestOp(request_delete_range=wanted)
        revision, done = await _run_if(call, condition, operation)
        assert isinstance(done, DeleteRangeResponse)
    else:
        done = DeleteRangeResponse.decode(await call(DELETE, wanted))
        revision = 0 if done.header is None else done.header.revision
    if not (done.deleted or prefix):
        raise KeyRequestError(f"key {_shown(key)} not found", 404)
    body = b'{"revision":"%d","deleted":"%d"}\n' % (revision, done.deleted)
    return HttpResponse(200, [JSON, *SAFE], body)


# -- Basic authentication --------------------------------------------------------------------------
# Exchanges HTTP Basic credentials, as sent by `curl -u`, for an auth token.
#
#     Authorization: Basic YW5uOnNlY3JldA==    ->    Authorization: TOKEN
#
# The server checks the password again for every request with Basic credentials. Clients that send
# many requests should get a token once and reuse it.

AUTHENTICATE: Final = b"/etcdserverpb.Auth/Authenticate"
_FIELD: Final = b"authorization"
_BASIC: Final = b"basic "
# etcd's error string, which also arrives from the remote members of `petcd console`.
_AUTH_DISABLED: Final = "etcdserver: authentication is not enabled"


async def log_in(call: CallMethod, request: HttpRequest) -> None:
    """Replace Basic credentials in the request with a token. Raises `CallError` on failure."""
    given = request.header(_FIELD) or b""
    if given[: len(_BASIC)].lower() != _BASIC:
        return
    headers = [field for field in request.headers if field[0] != _FIELD]
    try:
        response = await call(AUTHENTICATE, _credentials(given[len(_BASIC) :]))
    except CallError as error:
        if error.text != _AUTH_DISABLED:
            raise
    else:
        headers.append((_FIELD, AuthenticateResponse.decode(response).token.encode()))
    request.headers = headers


def _credentials(text: bytes) -> AuthenticateRequest:
    """Decode Basic credentials. Malformed credentials yield an empty user name and password."""
    try:
        name, _, password = a2b_base64(text).decode().partition(":")
    except ValueError:
        name = password = ""
    return AuthenticateRequest(name=name, password=password)
