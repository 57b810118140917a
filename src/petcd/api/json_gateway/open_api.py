"""Generates the OpenAPI document of the /v3/ paths, for documentation and client generators.

The gateway paths are generated from the route table and the message fields, so they always match
what is served. `open_api_keys` describes /v3/keys.

Source: OpenAPI 3.0.3.
"""

import json
from typing import Any, Final

from petcd.api.json_gateway.open_api_keys import KEY_PATHS, PLAIN, SCHEMAS
from petcd.api.json_gateway.routes import PREFIX, routes_to
from petcd.api.json_gateway.shapes import Row, Shape, shape_of
from petcd.transport.router import UNARY, Method, Router
from petcd.wire.kv import KeyValue
from petcd.wire.rpcs import RPCS
from petcd.wire.walking import BOOL, BYTES, ENUM, INT64, MESSAGE, UINT64

PATH: Final = "/openapi.json"
API_VERSION: Final = "3.5"
Part = dict[str, Any]

_ABOUT: Final = (
    "The etcd v3 API as JSON, compatible with etcd's gRPC gateway, plus keys as URL paths under"
    " `/v3/keys`. Responses omit zero and empty fields unless `plain` is set. Requests may encode"
    " 64-bit integers as JSON numbers or strings."
)
_TOKEN: Final[Part] = {
    "type": "apiKey",
    "in": "header",
    "name": "Authorization",
    "description": f"A token from {PREFIX}auth/authenticate. Needed if authentication is enabled.",
}


def describe_api(router: Router) -> bytes:
    """Return the OpenAPI document, as JSON, for the methods of a router."""
    schemas, paths = dict(SCHEMAS), dict(KEY_PATHS)
    _add_schema(schemas, shape_of(KeyValue))
    for path, route in routes_to(router, False).items():
        _add_schema(schemas, route.request)
        _add_schema(schemas, route.response)
        paths[path] = {"post": _operation(path.removeprefix(PREFIX), route.method)}
    document = {
        "openapi": "3.0.3",
        "info": {"title": "petcd", "version": API_VERSION, "description": _ABOUT},
        "paths": paths,
        "components": {"schemas": schemas, "securitySchemes": {"token": _TOKEN}},
        "security": [{}, {"token": []}],
    }
    return json.dumps(document, separators=(",", ":")).encode() + b"\n"


def _operation(path: str, method: Method) -> Part:
    rpc = RPCS[method.path]
    name, request, response = rpc.name, rpc.request, rpc.response
    schema, description = _reference(response.__name__), "The response."
    if method.kind != UNARY:
        schema = {"type": "object", "properties": {"result": schema, "error": {"type": "object"}}}
        description = "One JSON line per response. On failure, the last line holds the error."
    return {
        "operationId": path.replace("/", "_").replace("-", "_"),
        "tags": [method.service.rpartition(".")[2]],
        "summary": name,
        "description": (request.__doc__ or name).partition("\n")[0].replace("``", "`"),
        "parameters": [PLAIN],
        "requestBody": _content(_reference(request.__name__)),
        "responses": {
            "200": {"description": description, **_content(schema)},
            "default": {"description": "The request failed.", **_content(_reference("Error"))},
        },
    }


def _content(schema: Part) -> Part:
    return {"content": {"application/json": {"schema": schema}}}


def _reference(name: str) -> Part:
    return {"$ref": f"#/components/schemas/{name}"}


def _add_schema(schemas: Part, shape: Shape) -> None:
    """Add the schema of a message, and of its nested messages, to `schemas`."""
    if shape.name in schemas:
        return
    properties: Part = {}
    schemas[shape.name] = {"type": "object", "properties": properties}
    for row in shape.by_tag.values():
        if row.shape is not None:
            _add_schema(schemas, row.shape)
        schema = _schema_of(row)
        properties[row.name] = {"type": "array", "items": schema} if row.is_list else schema


def _schema_of(row: Row) -> Part:
    if row.kind == MESSAGE:
        assert row.shape is not None
        return _reference(row.shape.name)
    if row.kind == BYTES:
        return _reference("Bytes")
    if row.kind > BYTES:
        return {"type": "string"}
    if row.kind == ENUM:
        return {"type": "string", "enum": list(row.names.values())}
    if row.kind == BOOL:
        return {"type": "boolean"}
    if row.kind in (INT64, UINT64):
        return {"type": "string", "format": "int64" if row.kind == INT64 else "uint64"}
    return {"type": "integer"}
