"""Executes the template of a resource, and the templates that it includes."""

import os
import re
import sys
from collections.abc import Mapping
from typing import Any, Final

from petcd.tools.config_render.functions import FUNCTIONS, Keys
from petcd.tools.config_render.output_formats import syntax_error
from petcd.tools.config_render.resources import BadResource, Resource, read_text
from petcd.tools.config_render.sorted_keys import SortedKeys
from petcd.tools.config_render.utilities import UTILITIES
from petcd.tools.go_template.execution import Template
from petcd.tools.go_template.values import ANY, Fault, Function, Source, TemplateError

INCLUDE_DEPTH_MAX: Final = 10
"""Ends a cycle of includes. confd has the same limit."""
_OTHER_INPUTS: Final = re.compile("datetime|fileExists|hostname|include|lookup|random|lipsum")
"""The functions and Jinja2 filters whose results can change although the keys are the same."""


def reads_only_keys(text: str) -> bool:
    """Return whether the same keys always give the same output for the template `text`."""
    return not _OTHER_INPUTS.search(text)


def rendered(resource: Resource, keys: SortedKeys) -> str:
    """Execute a resource's template and return the validated output. Raises BadResource.

    `keys` holds the keys that the template can read, with their values.
    """
    output = _execute(resource, keys, resource.template, None, depth=0)
    if resource.output_format and (why := syntax_error(resource.output_format, output)):
        raise BadResource(
            f"{resource.dest} was not replaced: the output is not valid "
            f"{resource.output_format}: {why}"
        )
    return output


def _execute(resource: Resource, keys: SortedKeys, path: str, data: Any, depth: int) -> str:
    def include(name: str, data: Any = None) -> str:
        if os.path.isabs(name) or os.path.normpath(name).split("/")[0] == "..":
            raise Fault(f"include: {name} is outside {resource.templates}")
        if depth == INCLUDE_DEPTH_MAX:
            raise Fault(f"include: more than {depth} levels; check for a cycle")
        return _execute(resource, keys, os.path.join(resource.templates, name), data, depth + 1)

    try:
        source = Source(path, text=read_text(path, newline=""))
    except OSError as error:
        reason = (error.strerror or str(error)).lower()
        role = "included by the src" if depth else "src"
        raise BadResource(f"{path}: {reason} ({role} of {resource.path})") from None
    # An empty template is probably the result of a failed copy. Rendering it would erase a
    # configuration file that is in use.
    if not source.text and not depth:
        raise BadResource(f"{path} is empty")
    is_jinja = path.endswith(".j2")
    functions = {**FUNCTIONS, **UTILITIES, **Keys(keys, is_jinja=is_jinja).functions()}
    functions["include"] = Function(include, f"string {ANY}", optional=1)
    if is_jinja:
        return _jinja(source, functions)
    try:
        return Template(source, functions).execute(data)
    except TemplateError as error:
        raise BadResource(str(error)) from None


def _jinja(source: Source, functions: Mapping[str, Function]) -> str:
    try:
        from petcd.tools.config_render import jinja
    except ImportError:
        how = f"pip --python {sys.executable} install Jinja2"
        raise BadResource(f"{source.name} requires Jinja2; install it with: {how}") from None
    try:
        return jinja.execute(source, functions)
    except jinja.JinjaError as error:
        raise BadResource(str(error)) from None
