"""Renders the template resources (the `conf.d/*.toml` files), either once or after every change to
their keys.

    read the keys -> render, check and replace each file -> undo incomplete changes -> reload

No `reload_cmd` runs before all files have their final content. Each file is replaced right after
its check, because the checks and templates of later resources may read it. If a resource fails,
the files that depend on it (see `dependencies`) are restored, and the others are still updated.
"""

import os
import time
from collections.abc import Callable, Mapping, Sequence
from typing import Final, NamedTuple, Protocol

from petcd.base.durations import SIGNAL_WAIT_S_MAX
from petcd.tools.config_render.dependencies import Dependencies
from petcd.tools.config_render.readers import Outage, Reader, Unreachable
from petcd.tools.config_render.reloads import Reloads
from petcd.tools.config_render.resources import BadResource, Resource, read_text
from petcd.tools.config_render.sorted_keys import SortedKeys
from petcd.tools.config_render.staging import Staged, expanded
from petcd.tools.config_render.templates import reads_only_keys, rendered

RETRY_S: Final = 2.0
"""The delay before the keys are read again, if no member responded to the previous attempt."""


class Output(Protocol):
    """The interface through which the renderer prints. Diffs and progress messages go to stdout,
    and errors go to stderr."""

    def write(self, data: bytes, /) -> None: ...

    def line(self, text: str, /) -> None: ...

    def error_line(self, text: str, /) -> None: ...

    def flush(self) -> None: ...


def _template_text(resource: Resource) -> str:
    try:
        return read_text(resource.template, newline="")
    except OSError, BadResource:  # `rendered` reports the error.
        return ""


class _Rendering(NamedTuple):
    template: str
    keys: SortedKeys
    output: str


class _Selections:
    """The keys that each resource can read. A selection is replaced only if its keys change, and
    resources with the same `keys` and `prefix` share one."""

    def __init__(self) -> None:
        self._values: Mapping[str, str] = {}
        self._selected: dict[object, SortedKeys] = {}

    def update(self, wanted: Sequence[Resource], values: Mapping[str, str]) -> None:
        stored = SortedKeys(values)
        changed = SortedKeys(dict(values.items() ^ self._values.items()))
        selected: dict[object, SortedKeys] = {}
        for name, resource in {(each.keys, each.prefix): each for each in wanted}.items():
            if name in self._selected and not resource.visible(changed):
                selected[name] = self._selected[name]
            else:
                selected[name] = SortedKeys(resource.visible(stored))
        self._values, self._selected = dict(values), selected

    def of(self, resource: Resource) -> SortedKeys:
        return self._selected[resource.keys, resource.prefix]


class Renderer:
    """Keeps the destination files of all resources up to date."""

    def __init__(self, output: Output, wanted: Sequence[Resource], *, noop: bool) -> None:
        self._output = output
        self._noop = noop
        self._wanted: Sequence[Resource] = ()
        self._dependencies = Dependencies()
        self._written: dict[Resource, Staged] = {}
        """The replaced files that may still have to be restored."""
        self._failures: dict[Resource, str] = {}
        """Why the latest update has left each of these files outdated."""
        self._reloads = Reloads(output.error_line)
        self._templates: dict[Resource, str] = {}
        self._selections = _Selections()
        self._renderings: dict[Resource, _Rendering] = {}
        """The last output of each resource, so that a change renders only the files it affects."""
        self._warnings: set[str] = set()
        self._earlier_warnings: set[str] = set()
        """The warnings of the previous update, which are not printed again."""
        self.use(wanted)

    def use(self, wanted: Sequence[Resource]) -> None:
        """Replace the resources. The files of removed resources stay as they are."""
        self._wanted, kept = wanted, set(wanted)
        self._written = {each: old for each, old in self._written.items() if each in kept}
        self._renderings = {each: last for each, last in self._renderings.items() if each in kept}
        self._reloads.use([] if self._noop else wanted)

    def retry_reloads(self) -> None:
        """Run the failed reload commands again, if their delay has passed."""
        if self._reloads.is_retry_due():
            self._reload_all(set())

    def update(self, values: Mapping[str, str], revisions: Mapping[str, int]) -> int:
        """Write the files that have changed, and reload. Returns the number of failed resources.

        `revisions` has the modification revision of each key.
        """
        self._templates = {each: _template_text(each) for each in self._wanted}
        self._dependencies.begin(revisions, self._failures.keys(), self._templates)
        self._earlier_warnings, self._warnings, self._failures = self._warnings, set(), {}
        self._selections.update(self._wanted, values)
        started: set[str] = set()
        try:
            self._write_all()
            self._restore_dependents()
            for resource in self._wanted:
                if resource in self._failures:
                    self._output.error_line(f"Error: {self._failures[resource]}")
                elif resource in self._written:
                    self._output.line(f"{resource.dest}: written")
                    self._reloads.add(resource)
            self._reload_all(started)
        except KeyboardInterrupt:
            # The next run would find the files up to date, and never run the remaining commands.
            if {each.reload_cmd for each in self._written} - {"", *started}:
                for resource in list(reversed(self._written)):
                    self._restore(resource)
            raise
        self._written = {each: old for each, old in self._written.items() if each in self._failures}
        self._output.flush()
        return len(self._failures.keys() | self._reloads.pending)

    def _warn(self, text: str) -> None:
        if text not in self._warnings and text not in self._earlier_warnings:
            self._output.error_line(f"Warning: {text}")
        self._warnings.add(text)

    def _write_all(self) -> None:
        """Write each file. A resource that failed is retried if another file was written after it,
        because its check may need that file."""
        rest = self._wanted
        while rest:
            retries: list[Resource] = []
            for resource in rest:
                self._failures.pop(resource, None)
                try:
                    if self._write(resource, self._selections.of(resource)):
                        retries = list(self._failures)
                except BadResource as error:
                    self._failures[resource] = str(error)
            rest = retries

    def _write(self, resource: Resource, keys: SortedKeys) -> bool:
        """Render one resource, and return whether its file was replaced. Raises BadResource."""
        if resource.keys and not keys.values:
            roots = ", ".join([root for spellings in resource.keys for root in spellings])
            problem = f"{resource.path}: found no keys at or under {roots}"
            # In confd 0.16, the prefix of confd.toml replaced the resource's own prefix.
            if resource.has_two_prefixes and resource not in self._renderings:
                raise BadResource(
                    f"{problem}, where the prefix of confd.toml precedes the resource's own; "
                    "to render the file anyway, set only one prefix"
                )
            self._warn(problem)
        staged = Staged(resource, self._output_of(resource, keys))
        if self._noop:
            difference = staged.difference()
            if staged.is_new and not difference:
                difference = f"{resource.dest}: mode or owner would change\n"
            self._output.write(difference.encode("utf-8", "surrogateescape"))
        elif staged.is_new and staged.install(self._warn):
            self._written.setdefault(resource, staged)
            return True
        return False

    def _output_of(self, resource: Resource, keys: SortedKeys) -> str:
        template, last = self._templates[resource], self._renderings.get(resource)
        if last and last.template == template and last.keys is keys and reads_only_keys(template):
            return last.output
        expanded(resource, "reload_cmd", resource.dest)  # An invalid command keeps the old file.
        output = rendered(resource, keys)
        self._renderings[resource] = _Rendering(template, keys, output)
        return output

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
        unrestored = {each.reload_cmd for each in self._written if each in self._failures}
        self._reloads.run_all(unrestored, started)


def keep_updated(
    reader: Reader,
    renderer: Renderer,
    outage: Outage,
    *,
    interval_s: float,
    debounce_s: float,
    is_outdated: Callable[[], bool] = lambda: False,
) -> None:
    """Render after every change, or every `interval_s` seconds if that is not 0.

    Returns once `is_outdated` reports that the resources must be read again. Raises OutageTooLong,
    ReadFailed, WatchCanceled, ClientError.
    """
    is_over = False

    def tick() -> bool:
        nonlocal is_over
        renderer.retry_reloads()
        is_over = is_over or is_outdated()
        return is_over

    while not is_over:
        try:
            values = reader.read()
        except Unreachable as error:
            outage.begin(str(error))
            _sleep(RETRY_S, tick)
            continue
        outage.end()
        renderer.update(values, reader.revisions)
        if interval_s:
            _sleep(interval_s, tick)
        else:
            reader.wait(tick)
            _sleep(debounce_s, tick)


def _sleep(duration_s: float, tick: Callable[[], bool]) -> None:
    until = time.monotonic() + duration_s
    while (left_s := until - time.monotonic()) > 0 and not tick():
        time.sleep(min(left_s, SIGNAL_WAIT_S_MAX))
