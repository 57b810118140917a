"""The OpenAPI description of the /v3/keys paths.

It covers the parameters that the `key_requests` module parses and the responses that the `keys`
module sends.
"""

from typing import Any, Final

Part = dict[str, Any]

_FLAG: Final[Part] = {"type": "boolean"}
_TEXT: Final[Part] = {"type": "string"}
_NUMBER: Final[Part] = {"type": "integer", "format": "int64", "minimum": 1}
_REVISION: Final[Part] = {"type": "string", "format": "int64"}


def _parameter(name: str, about: str, schema: Part, where: str = "query") -> Part:
    is_in_path = where == "path"
    return {
        "name": name,
        "in": where,
        "description": about,
        "schema": schema,
        **({"required": True} if is_in_path else {}),
        **({"allowEmptyValue": True} if schema is _FLAG else {}),
    }


def _object(**properties: Part) -> Part:
    return {"type": "object", "properties": properties, "required": list(properties)}


def _response(about: str, kind: str, schema: Part) -> Part:
    return {"description": about, "content": {kind: {"schema": schema}}}


def _error_response(about: str) -> Part:
    return _response(about, "text/plain", _TEXT)


PLAIN: Final = _parameter(
    "plain", "Use text for keys and values, and include zero and empty fields.", _FLAG
)
SCHEMAS: Final[Part] = {
    "Bytes": {
        "description": "Base64. In plain mode: text, or an object if the data is not UTF-8.",
        "oneOf": [
            _TEXT,
            {
                **_object(base64={"type": "string", "format": "byte"}),
                "additionalProperties": False,
            },
        ],
    },
    "Error": _object(error=_TEXT, code={"type": "integer"}, message=_TEXT),
    "Page": _object(
        revision=_REVISION,
        kvs={"type": "array", "items": {"$ref": "#/components/schemas/KeyValue"}},
        more=_FLAG,
        count=_REVISION,
    ),
    "Written": {
        "type": "object",
        "properties": {"revision": _REVISION, "lease": _REVISION},
        "required": ["revision"],
    },
    "Deleted": _object(revision=_REVISION, deleted=_REVISION),
}
_PREFIX: Final = _parameter("prefix", "Select all keys that start with the given key.", _FLAG)
_IF_MATCH: Final = _parameter(
    "If-Match",
    "The ETag that the key must have, or `*` to require that it exists.",
    _TEXT,
    "header",
)
_IF_NONE_MATCH: Final = _parameter(
    "If-None-Match", "Set to `*` to require that the key does not exist.", _TEXT, "header"
)
_ETAG: Final[Part] = {
    "headers": {"ETag": {"description": "The key's mod revision, in quotes.", "schema": _TEXT}}
}
_CHANGED: Final = _error_response(
    "The precondition failed. If the key exists, the body gives its revision."
)


def _reference(name: str) -> Part:
    return {"$ref": f"#/components/schemas/{name}"}


_GET: Final[Part] = {
    "summary": "Get a key, list a prefix, or watch for changes",
    "parameters": [
        _PREFIX,
        _parameter("rev", "Read at this revision, or start the watch at this revision.", _NUMBER),
        _parameter("limit", "The maximum number of keys to return.", _NUMBER),
        _parameter("after", "For pagination: return only the keys after this key.", _TEXT),
        _parameter("keys_only", "Omit the values.", _FLAG),
        _parameter("watch", "Stream changes as Server-Sent Events.", _FLAG),
        _parameter("prev_kv", "Include the previous key-value pair in each watch event.", _FLAG),
        _parameter("plain", "Return the key as JSON, with its revisions and lease.", _FLAG),
        _parameter("Last-Event-ID", "Resume the watch after this revision.", _TEXT, "header"),
    ],
    "responses": {
        "200": {
            "description": "The raw value by default; otherwise JSON or an event stream.",
            **_ETAG,
            "content": {
                "text/plain": {"schema": _TEXT},
                "application/octet-stream": {"schema": {"type": "string", "format": "binary"}},
                "application/json": {
                    "schema": {"oneOf": [_reference("KeyValue"), _reference("Page")]}
                },
                "text/event-stream": {"schema": _TEXT},
            },
        },
        "404": _error_response("The key does not exist."),
        "410": _error_response("The revision has been compacted."),
        "default": _error_response("The request failed. The body explains why in one line."),
    },
}
_PUT: Final[Part] = {
    "summary": "Write a key",
    "parameters": [
        _IF_MATCH,
        _IF_NONE_MATCH,
        _parameter(
            "ttl", "Create a lease so that the key expires after this many seconds.", _NUMBER
        ),
        _parameter("lease", "The ID of an existing lease to attach the key to.", _TEXT),
    ],
    "requestBody": {
        "description": "The value.",
        "content": {"*/*": {"schema": {"type": "string", "format": "binary"}}},
    },
    "responses": {
        "200": {
            **_response("The key was written.", "application/json", _reference("Written")),
            **_ETAG,
        },
        "412": _CHANGED,
        "default": _error_response("The request failed. The body explains why in one line."),
    },
}
_DELETE: Final[Part] = {
    "summary": "Delete a key or a prefix",
    "parameters": [_PREFIX, _IF_MATCH],
    "responses": {
        "200": _response("The keys were deleted.", "application/json", _reference("Deleted")),
        "404": _error_response("The key does not exist."),
        "412": _CHANGED,
        "default": _error_response("The request failed. The body explains why in one line."),
    },
}
_KEY: Final = "The key. Slashes do not need to be escaped."


def _operations(suffix: str) -> Part:
    named = {"get": _GET, "put": _PUT, "delete": _DELETE}
    return {
        method: {"operationId": f"{method}_{suffix}", "tags": ["Keys"], **operation}
        for method, operation in named.items()
    }


KEY_PATHS: Final[Part] = {
    "/v3/keys/{key}": {
        "parameters": [_parameter("key", _KEY, _TEXT, "path")],
        **_operations("key"),
    },
    "/v3/keys": {
        "parameters": [
            _parameter("key", "The key. Use this form for keys that are not valid paths.", _TEXT)
        ],
        **_operations("any_key"),
    },
}
