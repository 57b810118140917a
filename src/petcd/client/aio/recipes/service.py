"""The record of one service instance, shared by the registry and the balancer.

`petcd.client.blocking.recipes.service` is generated from this file.
"""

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
