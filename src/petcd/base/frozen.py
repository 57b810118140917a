"""A base class for immutable dataclasses that is quick to import.

`@dataclass(frozen=True)` compiles six methods for each class, which would add up to a tenth of a
member's start. The subclasses of `Frozen` share these methods instead. Comparing and hashing are
slower, so use a `NamedTuple` for a value that every request needs.
"""

from dataclasses import MISSING, Field, FrozenInstanceError, dataclass, field, fields
from typing import Any, ClassVar, Never, dataclass_transform


@dataclass_transform(frozen_default=True, field_specifiers=(field,))
class Frozen:
    """Each subclass is an immutable dataclass: `field`, `fields` and `replace` work as usual."""

    _by_name: ClassVar[dict[str, Field[Any]]]
    _positional: ClassVar[list[str]]
    _defaults: ClassVar[dict[str, object]]

    def __init_subclass__(cls, *, kw_only: bool = False) -> None:
        made: Any = dataclass(init=False, repr=False, eq=False, kw_only=kw_only)(cls)
        declared = fields(made)
        assert all(each.init and each.default_factory is MISSING for each in declared), cls
        cls._by_name = {each.name: each for each in declared}
        cls._positional = [each.name for each in declared if not each.kw_only]
        cls._defaults = {
            each.name: each.default for each in declared if each.default is not MISSING
        }

    def __init__(self, *values: object, **named: object) -> None:
        given = dict(zip(self._positional, values, strict=False), **named)
        if len(given) < len(values) + len(named):
            raise TypeError(f"{type(self).__name__} got extra or repeated arguments")
        complete = self._defaults | given
        if complete.keys() != self._by_name.keys():
            wrong = sorted(complete.keys() ^ self._by_name.keys())
            raise TypeError(f"{type(self).__name__} got missing or unknown arguments: {wrong}")
        object.__setattr__(self, "__dict__", complete)
        self.__post_init__()

    def __post_init__(self) -> None:
        """Subclasses may check their fields here."""

    def __setattr__(self, name: str, value: Never) -> None:
        raise FrozenInstanceError(f"cannot assign to field {name!r}")

    def __delattr__(self, name: str) -> None:
        raise FrozenInstanceError(f"cannot delete field {name!r}")

    def __eq__(self, other: object) -> bool:
        if type(other) is not type(self):
            return NotImplemented
        names = [name for name, each in self._by_name.items() if each.compare]
        return [getattr(self, name) for name in names] == [getattr(other, name) for name in names]

    def __hash__(self) -> int:
        hashed = [
            each for each in self._by_name.values() if each.compare and each.hash is not False
        ]
        return hash(tuple([getattr(self, each.name) for each in hashed]))

    def __repr__(self) -> str:
        names = [name for name, each in self._by_name.items() if each.repr]
        shown = ", ".join(f"{name}={getattr(self, name)!r}" for name in names)
        return f"{type(self).__qualname__}({shown})"
