"""Every public name is typed, has a docstring, appears in the docs, and is tested.

A name counts as tested if it is used by the script that runs on petcd and etcd, or by an example in
the docs.
"""

import inspect
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

import petcd
from petcd.client.blocking import administration
from petcd.client.blocking.client import Client

ROOT = Path(__file__).resolve().parents[3]
PAGE = (ROOT / "docs" / "python/api.md").read_text()
PAGES = "\n".join(path.read_text() for path in (ROOT / "docs").rglob("*.md"))
SCRIPTS = [ROOT / "tests/support/clients" / f"{name}_script.py" for name in ("client", "recipes")]
SCRIPT = "\n".join(path.read_text() for path in SCRIPTS)

GROUPS = {
    name: getattr(administration, name.title())
    for name in ("members", "maintenance", "users", "roles")
} | {"leases": administration.AllLeases}


def public_methods(cls: type) -> Iterator[tuple[str, object]]:
    """Yield the public methods and properties of a class."""
    for name in dir(cls):
        member = inspect.getattr_static(cls, name)
        if not name.startswith("_") and (
            inspect.isfunction(member) or isinstance(member, property)
        ):
            yield name, member


def public_classes() -> dict[str, type]:
    """Return the classes of all public modules and of the administration APIs."""
    modules = (petcd, petcd.errors, petcd.results)
    found = {name: getattr(module, name) for module in modules for name in module.__all__}
    classes = {name: each for name, each in found.items() if inspect.isclass(each)}
    return classes | {cls.__name__: cls for cls in GROUPS.values()}


CLASSES = public_classes()
METHODS = {
    f"{owner}.{name}": member
    for owner, cls in CLASSES.items()
    for name, member in public_methods(cls)
    if getattr(member, "__module__", "petcd").startswith("petcd")
}
CALLS = [f".{name}" for name, _ in public_methods(Client)] + [
    f"{group}.{name}" for group, cls in GROUPS.items() for name, _ in public_methods(cls)
]


@pytest.mark.parametrize("name", sorted({**CLASSES, **METHODS}))
def test_a_public_name_is_described(name: str) -> None:
    assert (inspect.getdoc({**CLASSES, **METHODS}[name]) or "").strip()


@pytest.mark.parametrize("name", sorted(METHODS))
def test_a_public_name_is_typed(name: str) -> None:
    member = METHODS[name]
    signature = inspect.signature(member.fget if isinstance(member, property) else member)
    assert signature.return_annotation is not inspect.Signature.empty
    untyped = [
        each.name
        for each in list(signature.parameters.values())[1:]
        if each.annotation is inspect.Parameter.empty
    ]
    assert not untyped


@pytest.mark.parametrize("name", sorted({*petcd.__all__, *petcd.errors.__all__} - {"__version__"}))
def test_a_public_name_is_on_a_page(name: str) -> None:
    assert re.search(rf"(`|petcd\.|errors\.){name}\b", PAGES)


@pytest.mark.parametrize("name", petcd.results.__all__)
def test_a_type_of_results_is_on_the_page(name: str) -> None:
    assert f"`petcd.results.{name}`" in PAGE


@pytest.mark.parametrize("call", CALLS)
def test_a_call_is_on_the_page_and_in_the_script(call: str) -> None:
    group, _, name = call.rpartition(".")
    owner = GROUPS.get(group, Client).__name__
    assert re.search(rf"\* `petcd\.{owner}`:.* `{name}`", PAGE)
    assert re.search(rf"\.{re.escape(call.lstrip('.'))}\b", SCRIPT)


def test_nothing_is_loaded_before_it_is_used() -> None:
    code = "import petcd, sys; print([name for name in sys.modules if name.startswith('petcd')])"
    ended = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert ended.stdout.strip() == "['petcd.version', 'petcd']"


def test_a_client_needs_neither_grpcio_nor_protobuf_nor_a_server() -> None:
    code = (
        "import petcd, sys; petcd.Client, petcd.AsyncClient, petcd.Client().members;"
        "print([name for name in sys.modules if name.split('.')[0] in ('grpc', 'google', 'lmdb')"
        "or name.startswith(('petcd.server', 'petcd.core.mvcc'))])"
    )
    ended = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert ended.stdout.strip() == "[]"


def test_an_unknown_name_is_an_ordinary_mistake() -> None:
    with pytest.raises(AttributeError, match="no attribute 'Clent'"):
        _ = petcd.Clent
    assert set(dir(petcd)) >= set(petcd.__all__)


def test_editors_find_the_type_marker() -> None:
    assert (ROOT / "src" / "petcd" / "py.typed").exists()
