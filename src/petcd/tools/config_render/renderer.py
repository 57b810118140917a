"""Renders the template resources (the `conf.d/*.toml` files), either once or after every change to
their keys.

The keys of all resources are read first, then each resource is rendered. If a resource fails, the
error is reported and the other resources are still rendered.
"""

from __future__ import annotations

import sys
import time
from collections.abc import Callable, Mapping, Sequence
from typing import Final, NoReturn, Protocol

from petcd.tools.config_render.functions import FUNCTIONS, Keys
from petcd.tools.config_render.readers import Outage, Reader, Unreachable
from petcd.tools.config_render.resources import BadResource, Resource, read_text
from petcd.tools.config_render.staging import Staged, run
from petcd.tools.go_template.execution import Template
from petcd.tools.go_template.values import Function, Source, TemplateError

RETRY_S: Final = 2.0
"""The delay before the keys are read again, if no member responded to the previous attempt."""


class Output(Protocol):
    """The interface through which the renderer prints. Diffs and progress messages go to stdout,
    and errors go to stderr."""

    def write(self, data: bytes, /) -> None: ...

    def line(self, text: str, /) -> None: ...

    def error_line(self, text: str, /) -> None: ...

    def flush(self) -> None: ...


def rendered(resource: Resource, values: Mapping[str, str]) -> str:
    """Execute a resource's template and return the output. Raises BadResource.

    `values` holds the keys that the template can read, with their values.
    """
    try:
        text = read_text(resource.template)
        # An empty template is probably the result of a failed copy. Rendering it would erase a
        # configuration file that is in use.
        if not text:
            raise BadResource(f"{resource.template} is empty")
        source = Source(resource.template, text=text)
        functions = {**FUNCTIONS, **Keys(values).functions()}
        if resource.template.endswith(".j2"):
            return _jinja(source, functions)
        return Template(source, functions).execute()
    except OSError as error:
        reason = (error.strerror or str(error)).lower()
        raise BadResource(f"{resource.template}: {reason} (src of {resource.path})") from None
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


class Renderer:
    """Keeps the destination files of all resources up to date."""

    def __init__(self, output: Output, wanted: Sequence[Resource], *, noop: bool) -> None:
        self._output = output
        self._noop = noop
        self._wanted = wanted
        self._pending_reloads: set[str] = set()
        """The destination files that were replaced but whose `reload_cmd` failed. The command is
        retried on the next update."""
        self._warnings: dict[str, list[str]] = {}
        """The warnings from each resource's last update, by resource path. The next update does not
        print these warnings again."""

    def update(self, values: Mapping[str, str]) -> int:
        """Write the files that have changed. Returns the number of resources that failed."""
        failed = 0
        for resource in self._wanted:
            warnings: list[str] = []
            try:
                self._one(resource, resource.visible(values), warnings.append)
            except BadResource as error:
                self._output.error_line(f"Error: {error}")
                failed += 1
            for text in dict.fromkeys(warnings):
                if text not in self._warnings.get(resource.path, ()):
                    self._output.error_line(f"Warning: {text}")
            self._warnings[resource.path] = warnings
        self._output.flush()
        return failed

    def _one(
        self, resource: Resource, values: Mapping[str, str], warn: Callable[[str], None]
    ) -> None:
        if resource.keys and not values:
            roots = ", ".join([root for spellings in resource.keys for root in spellings])
            warn(f"{resource.path}: found no keys at or under {roots}")
        staged = Staged(resource, rendered(resource, values))
        if self._noop:
            difference = staged.difference()
            if staged.is_new and not difference:
                difference = f"{resource.dest}: mode or owner would change\n"
            self._output.write(difference.encode("utf-8", "surrogateescape"))
            return
        if staged.is_new and staged.install(warn):
            self._output.line(f"{resource.dest}: written")
        elif resource.dest not in self._pending_reloads:
            return
        if resource.reload_cmd:
            self._pending_reloads.add(resource.dest)
            run(resource.reload_cmd, f"{resource.dest} was written, but reload_cmd failed")
            self._pending_reloads.discard(resource.dest)


def keep_updated(
    reader: Reader, renderer: Renderer, outage: Outage, *, interval_s: float, debounce_s: float
) -> NoReturn:
    """Render after every change, or every `interval_s` seconds if that is not 0.

    Raises OutageTooLong, ReadFailed, WatchCanceled, ClientError.
    """
    while True:
        try:
            values = reader.read()
        except Unreachable as error:
            outage.begin(str(error))
            time.sleep(RETRY_S)
            continue
        outage.end()
        renderer.update(values)
        if interval_s:
            time.sleep(interval_s)
        else:
            reader.wait()
            time.sleep(debounce_s)
