"""Whether a JSON value is what an OpenAPI document says, as far as petcd's documents need it."""

from typing import Any

_KINDS = {"string": str, "boolean": bool, "integer": int, "object": dict, "array": list}


def misfit(document: dict, schema: dict, value: Any, where: str = "") -> str:
    """Where a value does not suit a schema; "" if it does. No field may be unknown."""
    if "$ref" in schema:
        schema = document["components"]["schemas"][schema["$ref"].rpartition("/")[2]]
    if "oneOf" in schema:
        found = [misfit(document, one, value, where) for one in schema["oneOf"]]
        return (
            "" if found.count("") == 1 else f"{where}: {value!r} suits {found.count('')}: {found}"
        )
    if type(value) is not _KINDS[schema["type"]]:
        return f"{where}: {value!r} is no {schema['type']}"
    if value not in schema.get("enum", [value]):
        return f"{where}: {value!r} is none of {schema['enum']}"
    if isinstance(value, list):
        parts = [(f"{where}[]", schema["items"], part) for part in value]
    elif isinstance(value, dict):
        properties = schema.get("properties", {})
        if unknown := value.keys() - properties.keys():
            return f"{where}: unknown {unknown}"
        if missing := set(schema.get("required", ())) - value.keys():
            return f"{where}: no {missing}"
        parts = [(f"{where}.{name}", properties[name], part) for name, part in value.items()]
    else:
        parts = []
    return next(filter(None, (misfit(document, one, part, at) for at, one, part in parts)), "")
