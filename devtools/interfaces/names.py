"""Prints the public Python names, with their attributes and parameters.

A class that a public method returns counts as public too, except for its constructor.
"""

import dis
import inspect
import pkgutil
import re
import sys
from annotationlib import Format
from collections.abc import Iterator
from importlib import import_module
from pathlib import Path
from types import ModuleType
from typing import Any, TypeVar, get_overloads

import petcd

MODULES = ("errors", "results", "pytest_plugin", "compat.etcd3")
# Parts of `compat.etcd3` that it does not export, and that python-etcd3 does not have.
INTERNAL_MODULES = ("aliases", "arguments", "combined", "connecting", "messages", "watching")
INTERNAL_CONSTRUCTORS = ("petcd.compat.etcd3.client.Status",)
PROTOCOLS = re.compile(r"__(a?(enter|exit|iter|next)|(get|set|del)item|len|contains|bool|await)__")


def public_modules() -> Iterator[ModuleType]:
    """Yield the stable modules that this release has."""
    yield petcd
    for name in MODULES:
        path = Path(petcd.__file__).parent.joinpath(*name.split("."))
        if path.is_dir() or path.with_suffix(".py").exists():
            yield import_module(f"petcd.{name}")
            for child in pkgutil.iter_modules([str(path)]):
                if child.name not in INTERNAL_MODULES:
                    yield import_module(f"petcd.{name}.{child.name}")


def exported(module: ModuleType) -> list[str]:
    """Return `__all__`, or else the public names that the module defines or re-exports."""
    again = re.findall(r"import (\w+) as \1$", inspect.getsource(module), re.MULTILINE)
    return getattr(module, "__all__", None) or [
        name
        for name, value in vars(module).items()
        if name[0] != "_" and (name in again or getattr(value, "__module__", "") == module.__name__)
        if not isinstance(value, TypeVar)
    ]


def attributes(cls: type) -> set[str]:
    """Return the public attributes of a class, including those that its constructor assigns."""
    names: set[str] = set()
    for base in filter(_is_ours, cls.__mro__):
        names.update(vars(base), inspect.get_annotations(base))
        if inspect.isfunction(constructor := vars(base).get("__init__")):
            code = dis.get_instructions(constructor)
            names.update(each.argval for each in code if each.opname == "STORE_ATTR")
    return {name for name in names if name[0] != "_" or PROTOCOLS.fullmatch(name)}


def _is_ours(value: object) -> bool:
    return inspect.isclass(value) and value.__module__.startswith("petcd.")


class Names:
    """Collects `lines`, and the classes that the described functions return."""

    def __init__(self) -> None:
        self.lines: list[str] = []
        self.described: set[type] = set()
        self.returned: set[type] = set()

    def describe(self, name: str, value: Any) -> None:
        """Add a class, a function or any other value."""
        properties = []
        function = value
        if _is_ours(value):
            function = value.__new__ if issubclass(value, tuple) else value.__init__
            if issubclass(value, BaseException):
                properties += [base.__name__ for base in value.__mro__[1:-2]]
            self.describe_attributes(name, value)
        is_function = inspect.isfunction(function) or inspect.ismethod(function)
        if is_function and not name.endswith("__") and name not in INTERNAL_CONSTRUCTORS:
            properties.append("callable")
            if inspect.iscoroutinefunction(function):
                properties.append("async")
            self._describe_signature(name, function)
        self.lines.append(f"name {name}: {' '.join(properties)}".rstrip(": "))

    def describe_attributes(self, name: str, cls: type) -> None:
        """Add the attributes of a class."""
        self.described.add(cls)
        for attribute in attributes(cls):
            value = getattr(cls, attribute, None)
            if isinstance(value, property):
                self._note_result(value.fget)
            self.describe(f"{name}.{attribute}", value)

    def _describe_signature(self, name: str, function: Any) -> None:
        self._note_result(function)
        self._describe_parameters(name, function)
        # Only its overloads name the positional parameters of a function that takes `*args`.
        if inspect.isfunction(function) and function.__code__.co_flags & inspect.CO_VARARGS:
            for variant in get_overloads(function):
                self._describe_parameters(name, variant)

    def _describe_parameters(self, name: str, function: Any) -> None:
        parameters = inspect.signature(function).parameters.values()
        for position, each in enumerate(p for p in parameters if p.name not in ("self", "_cls")):
            label, properties = {
                each.POSITIONAL_ONLY: (str(position), ""),
                each.POSITIONAL_OR_KEYWORD: (each.name, f" position={position}"),
                each.KEYWORD_ONLY: (each.name, ""),
                each.VAR_POSITIONAL: ("*", " optional"),
                each.VAR_KEYWORD: ("**", " optional"),
            }[each.kind]
            if each.default is not each.empty:
                properties += " optional"
            self.lines.append(f"parameter {name} {label}:{properties}".rstrip(":"))

    def _note_result(self, function: Any) -> None:
        result = inspect.get_annotations(function, format=Format.STRING).get("return", "")
        for word in re.findall(r"\w+", str(result)):
            module = sys.modules.get(function.__module__)
            found: Any = getattr(module, word, None) or _imported_lazily(function.__module__, word)
            if _is_ours(found) and found.__module__.startswith(("petcd.client", "petcd.embedded")):
                self.returned.add(found)


def _imported_lazily(importer: str, name: str) -> object:
    """Find a class that the module `importer` imports only for type checking."""
    file = getattr(sys.modules.get(importer), "__file__", None)
    pattern = rf"from (petcd\S+) import (?:\([^)]*|.*)\b{name}\b"
    found = re.search(pattern, Path(file).read_text()) if file else None
    return getattr(import_module(found[1]), name, None) if found else None


def main() -> None:
    """Print the list."""
    names = Names()
    for module in public_modules():
        for name in exported(module):
            names.describe(f"{module.__name__}.{name}", getattr(module, name))
    while remaining := names.returned - names.described:
        for cls in remaining:
            prefix = "Async" if ".aio." in cls.__module__ else ""
            names.describe_attributes(f"petcd.{prefix}{cls.__name__}", cls)
    print("\n".join(names.lines))


if __name__ == "__main__":
    main()
