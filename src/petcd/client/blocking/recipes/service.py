# Generated from petcd/client/aio/recipes/service.py. Do not edit.
# Edit that file, then run: ./dev exec python -m devtools.generators.blocking
"""The record of one service instance, shared by the registry and the balancer."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any


@dataclass(frozen=True, slots=True)
class Service:
    """One registered instance of a service.

    Attributes:
        name: The service name.
        address: The instance's address, usually `HOST:PORT`.
        metadata: The JSON data that the instance registered.
        key: The key that stores the registration.
    """

    name: str
    address: str
    metadata: Mapping[str, Any] = field(default_factory=dict, hash=False)
    key: str = ""
