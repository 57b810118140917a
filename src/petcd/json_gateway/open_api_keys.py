"""OpenAPI description of /v3/keys: the parameters of `key_requests` and responses of `keys`."""

from __future__ import annotations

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


PLAIN: Final = _parameter("plain", "Keys and values as text, and every field.", _FLAG)
SCHEMAS: Final[Part] = {
    "Bytes": {
        "description": "Base64. In plain answers text, or an object for what is not UTF-8.",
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
_PREFIX: Final = _parameter("prefix", "All keys that begin with this one.", _FLAG)
_IF_MATCH: Final = _parameter(
    "If-Match", "The ETag that the key must have, or `*`: it must exist.", _TEXT, "header"
)
_IF_NONE_MATCH: Final = _parameter(
    "If-None-Match", "`*`: there must be no such key.", _TEXT, "header"
)
_ETAG: Final[Part] = {
    "headers": {"ETag": {"description": "The key's revision, in quotes.", "schema": _TEXT}}
}
_CHANGED: Final = _error_response("The key has changed; the line says to which revision.")


def _reference(name: str) -> Part:
    return {"$ref": f"#/components/schemas/{name}"}


_GET: Final[Part] = {
    "summary": "Read a key, all that begin so, or their changes",
    "parameters": [
        _PREFIX,
        _parameter("rev", "The store at this revision; changes from it on.", _NUMBER),
        _parameter("limit", "So many keys at most.", _NUMBER),
        _parameter("after", "Only keys behind this one: the last one of the page before.", _TEXT),
        _parameter("keys_only", "Without values.", _FLAG),
        _parameter("watch", "Changes as they happen, as server-sent events.", _FLAG),
        _parameter("prev_kv", "Changes with the key as it was before.", _FLAG),
        _parameter("plain", "A key with its revisions and lease, as JSON.", _FLAG),
        _parameter("Last-Event-ID", "Go on behind this message.", _TEXT, "header"),
    ],
    "responses": {
        "200": {
            "description": "The value as it is, unless something else is asked for.",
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
        "404": _error_response("There is no such key."),
        "410": _error_response("That revision is compacted."),
        "default": _error_response("It failed; the line says what to do."),
    },
}
_PUT: Final[Part] = {
    "summary": "Write a key",
    "parameters": [
        _IF_MATCH,
        _IF_NONE_MATCH,
        _parameter("ttl", "Seconds after which the key goes by itself.", _NUMBER),
        _parameter("lease", "The lease that the key goes with.", _TEXT),
    ],
    "requestBody": {
        "description": "The value.",
        "content": {"*/*": {"schema": {"type": "string", "format": "binary"}}},
    },
    "responses": {
        "200": {**_response("Written.", "application/json", _reference("Written")), **_ETAG},
        "412": _CHANGED,
        "default": _error_response("It failed; the line says what to do."),
    },
}
_DELETE: Final[Part] = {
    "summary": "Delete a key, or all that begin so",
    "parameters": [_PREFIX, _IF_MATCH],
    "responses": {
        "200": _response("Deleted.", "application/json", _reference("Deleted")),
        "404": _error_response("There is no such key."),
        "412": _CHANGED,
        "default": _error_response("It failed; the line says what to do."),
    },
}
_KEY: Final = "The key. Slashes may stand as they are."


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
        "parameters": [_parameter("key", "The key, whatever is in it.", _TEXT)],
        **_operations("any_key"),
    },
}
