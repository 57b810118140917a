"""Validates rendered text for a resource's `output_format`."""

import json
import tomllib
from typing import Final, NoReturn
lazy from xml.parsers import expat

lazy import yaml

FORMATS: Final = ("json", "yaml", "yml", "toml", "xml")


def syntax_error(output_format: str, text: str) -> str:
    """Return why `text` is invalid in one of `FORMATS`, or "" if it is valid."""
    try:
        match output_format:
            case "json":
                json.loads(text, parse_constant=_reject_constant)
            case "toml":
                tomllib.loads(text)
            case "xml":
                expat.ParserCreate().Parse(text.encode("utf-8", "surrogateescape"), True)
            case _:
                list(yaml.compose_all(text, yaml.BaseLoader))  # Applications define their own tags.
    except yaml.MarkedYAMLError as error:  # Its text would quote the line, which may be a secret.
        return f"{error.problem} at line {error.problem_mark.line + 1 if error.problem_mark else 1}"
    except (ValueError, RecursionError, expat.ExpatError, yaml.YAMLError) as error:
        return str(error)
    return ""


def _reject_constant(name: str) -> NoReturn:
    raise ValueError(f"{name} is not a JSON number")
