"""The stamp in members/NAME, which says from which version of the description the files come.

A host keeps the stamp of its last installation, and accepts only files whose history contains its
own. An outdated copy of the `petcd init` directory therefore cannot undo a later change, even after
that copy has been changed itself. Two copies can make the same change, so each entry of the history
also has a digest of its version's content. This module does no I/O.
"""

import hashlib
import json
from collections.abc import Mapping
from dataclasses import asdict, dataclass, field
from typing import Any, Literal

STAMP = "stamp.json"

Relation = Literal["same", "newer", "stale", "diverged", "foreign"]


@dataclass(frozen=True, slots=True)
class Stamp:
    """One version of a cluster's description.

    Attributes:
        cluster: Identifies the cluster, and never changes.
        history: A unique text for each version up to this one, oldest first.
        description: What is needed to rebuild a lost directory. It contains no secret.
    """

    cluster: str
    history: tuple[str, ...]
    description: Mapping[str, Any] = field(default_factory=dict)

    @classmethod
    def parse(cls, data: bytes | str, path: str = STAMP) -> Stamp:
        """Decode the file `path`. Raises ValueError."""
        try:
            values = json.loads(data)
        except ValueError, RecursionError:
            values = None
        match values:
            case {"cluster": str(cluster), "history": [*history], "description": dict(description)}:
                if history and all(isinstance(each, str) for each in history):
                    return cls(cluster, tuple(history), description)
        raise ValueError(f"{path} is damaged; copy it again from the petcd init directory")

    def encode(self) -> bytes:
        """Return the content of the file."""
        return json.dumps(asdict(self), indent=1, sort_keys=True).encode() + b"\n"

    def relation_to(self, installed: Stamp) -> Relation:
        """Compare this version with the version that a host has."""
        if self.cluster != installed.cluster:
            return "foreign"
        if self.history == installed.history:
            return "same"
        if installed.history[-1] in self.history:  # A rebuilt directory joins diverged histories.
            return "newer"
        if self.history[-1] in installed.history:
            return "stale"
        return "newer" if self.has_had(installed) else "diverged"

    def has_had(self, installed: Stamp) -> bool:
        """Whether this history has had the content of `installed` since the two histories parted.

        An earlier version with that content does not count: the host has returned to it since.
        """
        shared = [index for index, entry in enumerate(self.history) if entry in installed.history]
        mark = f" {digest(installed.description)}-"
        return any(mark in entry for entry in self.history[max(shared, default=0) :])


def digest(description: Mapping[str, Any]) -> str:
    """Return the digest of a version's content, which is the same in every copy."""
    return hashlib.sha256(json.dumps(description, sort_keys=True).encode()).hexdigest()[:12]
