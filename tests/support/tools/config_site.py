"""A prefix of a server, with the `petcd config` commands that manage it."""

import json
from collections.abc import Mapping
from pathlib import Path

import petcd
from petcd.cli import petcd_runner as program
from tests.support.tools.commands import Ran, run


class ConfigSite:
    """Runs the commands in this process, with one JSON file as their source."""

    def __init__(self, client: petcd.Client, endpoint: str, folder: Path, prefix: str) -> None:
        self.client, self.prefix = client, prefix
        self._endpoint, self._file = endpoint, folder / "config.json"

    def run(self, *words: object) -> Ran:
        flags = ("--endpoints", self._endpoint, "--prefix", self.prefix)
        return run(program, "config", *words, *flags)

    def file(self, values: Mapping[str, object]) -> Path:
        self._file.write_text(json.dumps(values))
        return self._file

    def apply(self, values: Mapping[str, object], *flags: object) -> Ran:
        return self.run("apply", "--yes", self.file(values), *flags)

    def content(self) -> dict[str, str]:
        pairs = self.client.range(prefix=self.prefix)
        return {pair.key.removeprefix(self.prefix): pair.value for pair in pairs}

    @property
    def revision(self) -> int:
        return self.client.range(prefix=self.prefix, count_only=True).revision
