"""Renders the template resources (the `conf.d/*.toml` files), either once or after every change to
their keys.

    read all keys -> render, check and replace each file -> undo incomplete changes -> reload

No `reload_cmd` runs before all files have their final content. Each file is replaced right after
its check, because the checks and templates of later resources may read it. If a resource fails,
the files that depend on it (see `dependencies`) are restored, and the others are still updated.
"""

import os
import sys
import time
from collections.abc import Mapping, Sequence
from typing import Final, NoReturn, Protocol

from petcd.base.durations import SIGNAL_WAIT_S_MAX
from petcd.tools.config_render.dependencies import Dependencies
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
        text = read_text(resource.template, newline="")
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


def _template_text(resource: Resource) -> str:
    try:
        return read_text(resource.template, newline="")
    except OSError, BadResource:  # `rendered` reports the error.
        return ""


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
        self._dependencies = Dependencies()
        self._written: dict[Resource, Staged] = {}
        """The replaced files that may still have to be restored."""
        self._failures: dict[Resource, str] = {}
        """Why the latest update has left each of these files outdated."""
        self._pending_reloads: set[Resource] = set()
        """The replaced files whose `reload_cmd` has not succeeded yet. Each update retries it."""
        self._warnings: set[str] = set()
        self._earlier_warnings: set[str] = set()
        """The warnings of the previous update, which are not printed again."""

    def update(self, values: Mapping[str, str], revisions: Mapping[str, int]) -> int:
        """Write the files that have changed, and reload. Returns the number of failed resources.

        `revisions` has the modification revision of each key.
        """
        templates = {each: _template_text(each) for each in self._wanted}
        self._dependencies.begin(revisions, self._failures.keys(), templates)
        self._earlier_warnings, self._warnings, self._failures = self._warnings, set(), {}
        started: set[str] = set()
        try:
            self._write_all(values)
            self._restore_dependents()
            for resource in self._wanted:
                if resource in self._failures:
                    self._output.error_line(f"Error: {self._failures[resource]}")
                elif resource in self._written:
                    self._output.line(f"{resource.dest}: written")
                    if resource.reload_cmd:
                        self._pending_reloads.add(resource)
            self._reload_all(started)
        except KeyboardInterrupt:
            # The next run would find the files up to date, and never run the remaining commands.
            if {each.reload_cmd for each in self._written} - {"", *started}:
                for resource in list(reversed(self._written)):
                    self._restore(resource)
            raise
        self._written = {each: old for each, old in self._written.items() if each in self._failures}
        self._output.flush()
        return len(self._failures.keys() | self._pending_reloads)

    def _warn(self, text: str) -> None:
        if text not in self._warnings and text not in self._earlier_warnings:
            self._output.error_line(f"Warning: {text}")
        self._warnings.add(text)

    def _write_all(self, values: Mapping[str, str]) -> None:
        """Write each file. A resource that failed is retried if another file was written after it,
        because its check may need that file."""
        rest = self._wanted
        while rest:
            retries: list[Resource] = []
            for resource in rest:
                self._failures.pop(resource, None)
                try:
                    if self._write(resource, resource.visible(values)):
                        retries = list(self._failures)
                except BadResource as error:
                    self._failures[resource] = str(error)
            rest = retries

    def _write(self, resource: Resource, values: Mapping[str, str]) -> bool:
        """Render one resource, and return whether its file was replaced. Raises BadResource."""
        if resource.keys and not values:
            roots = ", ".join([root for spellings in resource.keys for root in spellings])
            self._warn(f"{resource.path}: found no keys at or under {roots}")
        staged = Staged(resource, rendered(resource, values))
        if self._noop:
            difference = staged.difference()
            if staged.is_new and not difference:
                difference = f"{resource.dest}: mode or owner would change\n"
            self._output.write(difference.encode("utf-8", "surrogateescape"))
        elif staged.is_new and staged.install(self._warn):
            self._written.setdefault(resource, staged)
            return True
        return False

    def _restore_dependents(self) -> None:
        """Restore each new file that would otherwise be used together with an outdated file."""
        outdated = [each for each in self._failures if os.path.lexists(each.dest)]
        while outdated:
            cause = outdated.pop()
            for each in [*self._failures, *reversed(self._written)]:
                if self._dependencies.link(cause, each) and each not in self._failures:
                    self._failures[each] = (
                        f"{each.dest} was not updated: it must change together with {cause.dest}"
                    )
                    self._restore(each)
                    outdated.append(each)

    def _restore(self, resource: Resource) -> None:
        try:
            self._written[resource].restore(self._warn)
            del self._written[resource]
        except BadResource as error:
            self._output.error_line(f"Error: cannot restore the previous file: {error}")

    def _reload_all(self, started: set[str]) -> None:
        """Run each distinct pending command once, and add it to `started` first."""
        commands: dict[str, list[Resource]] = {}
        for each in self._wanted:
            if each in self._pending_reloads:
                # A shared command takes its last position, after the commands that prepare for it.
                commands[each.reload_cmd] = [*commands.pop(each.reload_cmd, []), each]
        unrestored = {each.reload_cmd for each in self._written if each in self._failures}
        for command, resources in commands.items():
            if command in unrestored:
                continue
            started.add(command)
            try:
                run(command, f"{resources[0].dest} was written, but reload_cmd failed")
                self._pending_reloads.difference_update(resources)
            except BadResource as error:
                self._output.error_line(f"Error: {error}")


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
        renderer.update(values, reader.revisions)
        if interval_s:
            _sleep(interval_s)
        else:
            reader.wait()
            _sleep(debounce_s)


def _sleep(duration_s: float) -> None:
    until = time.monotonic() + duration_s
    while (left_s := until - time.monotonic()) > 0:
        time.sleep(min(left_s, SIGNAL_WAIT_S_MAX))
