"""Checks the docstrings of the public API, from which the API reference is generated.

Every public callable must document exactly its parameters, and every example must run.
"""

import ast
import asyncio
import inspect
import re
import textwrap
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor, as_completed
from contextlib import ExitStack
from importlib import import_module

import pytest

import petcd
import petcd.compat.etcd3 as etcd3
from petcd import pytest_plugin
from petcd.client.codecs import Codec
from petcd.compat.etcd3 import transactions
from petcd.embedded.async_server import AsyncClock, AsyncServer
from petcd.embedded.server import Clock

# The classes that `Client` and `AsyncClient` return, by module below their package.
RETURNED_BY_CLIENTS = {
    "administration": "Members AllLeases Maintenance Users Roles",
    "watches": "Watch",
    "recipes.balancer": "Balancer",
    "recipes.barrier": "Barrier",
    "recipes.cache": "Cache",
    "recipes.counter": "Counter",
    "recipes.double_barrier": "DoubleBarrier",
    "recipes.election": "Election",
    "recipes.lock": "Lock",
    "recipes.queue": "Job Queue",
    "recipes.registry": "Registration Registry Service",
    "recipes.singleton": "Leadership Singleton",
    "recipes.topic": "Group Message Topic",
}
# Methods of public classes that only other modules of the client call.
INTERNAL_METHODS = {
    *("Watch.take", "Topic.behind", "Group.feed_from"),
}
# The classes that applications instantiate. Their docstring documents the constructor.
CONSTRUCTED = [
    *(petcd.Client, petcd.AsyncClient, petcd.Server, petcd.Tls),
    *(petcd.Key, petcd.Get, petcd.Put, petcd.Delete, petcd.Txn, etcd3.Etcd3Client, etcd3.Lock),
    *(each for each in vars(transactions.Transactions).values() if inspect.isclass(each)),
]
FIXTURES = ("petcd_server", "petcd_cluster", "petcd_client")


def public_classes() -> set[type]:
    found = [*CONSTRUCTED, Codec, Clock, AsyncClock, AsyncServer]
    for module in (petcd, petcd.errors, petcd.results, etcd3):
        found += [getattr(module, name) for name in module.__all__]
    for package in ("aio", "blocking"):
        for name, classes in RETURNED_BY_CLIENTS.items():
            module = import_module(f"petcd.client.{package}.{name}")
            found += [getattr(module, each) for each in classes.split()]
    drop_in = import_module("petcd.compat.etcd3.client")
    found += [drop_in.Alarm, drop_in.KVMetadata, drop_in.Status]
    for name in ("events", "exceptions"):
        found += vars(import_module(f"petcd.compat.etcd3.{name}")).values()
    return {each for each in found if inspect.isclass(each) and is_ours(each)}


def is_ours(thing: object) -> bool:
    module = getattr(thing, "__module__", "")
    return module.startswith("petcd.") and not module.startswith("petcd.wire")


def public_methods(cls: type) -> Iterator[object]:
    """Yield the functions behind the public methods and properties, including inherited ones."""
    for name in dir(cls):
        member = inspect.getattr_static(cls, name)
        member = member.fget if isinstance(member, property) else member
        is_public = inspect.isfunction(member) and is_ours(member) and not name.startswith("_")
        if is_public and member.__qualname__ not in INTERNAL_METHODS:
            yield member


def full_name(thing: object) -> str:
    return f"{thing.__module__}.{thing.__qualname__}"


CLASSES = sorted(public_classes(), key=full_name)
FUNCTIONS = sorted(
    {etcd3.client, *(method for cls in CLASSES for method in public_methods(cls))}, key=full_name
)


def section(thing: object, title: str) -> str:
    """Return the dedented body of a Google-style section of the docstring, or ""."""
    text = inspect.cleandoc(thing.__doc__ or "")
    found = re.search(rf"^{title}:\n((?: +.*\n?|\n)+)", text, re.MULTILINE)
    return textwrap.dedent(found[1]) if found else ""


def documented_parameters(thing: object) -> list[str]:
    return re.findall(r"^\**(\w+): \S", section(thing, "Args"), re.MULTILINE)


def test_every_public_name_has_a_docstring_of_its_own() -> None:
    assert len(FUNCTIONS) > 300
    assert not [full_name(each) for each in (*CLASSES, *FUNCTIONS) if not each.__doc__]


def test_every_public_callable_documents_exactly_its_parameters() -> None:
    wrong = {}
    for each in (*CONSTRUCTED, *FUNCTIONS):
        signature = inspect.signature(each.__init__ if inspect.isclass(each) else each)
        parameters = [name for name in signature.parameters if name != "self"]
        if documented_parameters(each) != parameters:
            wrong[full_name(each)] = f"has {parameters}, documents {documented_parameters(each)}"
    assert not wrong


def test_only_the_entries_of_the_args_section_count_as_parameters() -> None:
    def function() -> None:
        """Summary: not a parameter.

        Args:
            first: A description that continues,
                continued: on the next line.
            **rest: The remaining arguments.

        Raises:
            ValueError: Not a parameter.
        """

    assert documented_parameters(function) == ["first", "rest"]


EXAMPLES = {
    name: found[1]
    for name, each in (
        *((full_name(each), each) for each in (*CLASSES, *FUNCTIONS)),
        *((name, getattr(pytest_plugin, name)) for name in FIXTURES),
        *((module.__name__, module) for module in (petcd, etcd3)),
    )
    if (found := re.search(r"```python\n(.*?)```", section(each, "Example"), re.DOTALL))
}
del EXAMPLES[full_name(petcd.Tls)]  # It needs certificate files.


def compiled(source: str) -> object:
    """Compile an example so that `for` loops stop after one iteration, as many never end."""
    tree = ast.parse(source)
    for node in ast.walk(tree):
        if isinstance(node, ast.For | ast.AsyncFor):
            node.body.append(ast.Break())
    tree = ast.fix_missing_locations(tree)
    return compile(tree, "<example>", "exec", flags=ast.PyCF_ALLOW_TOP_LEVEL_AWAIT)


def run_example(name: str, code: object, server: petcd.Server) -> None:
    async def run_on_a_loop() -> None:
        async with petcd.AsyncClient(server.endpoint) as client:
            if coroutine := eval(code, {"petcd": petcd, "client": client}):
                await coroutine

    if ".aio." in name or ".async_server." in name:
        asyncio.run(run_on_a_loop())
        return
    with server.client() as client, etcd3.client(endpoints=server.endpoint) as etcd:
        names = {"petcd": petcd, "client": client, "etcd": etcd}
        assert eval(code, names) is None, "a blocking example must not await"
        for test in [each for key, each in names.items() if key.startswith("test_")]:
            test(server, client)


@pytest.mark.parametrize("name", EXAMPLES)
def test_an_example_runs(name: str) -> None:
    participants = 3 if name.endswith(".double_barrier") else 1
    with ExitStack() as stack:
        threads = stack.enter_context(ThreadPoolExecutor(participants))
        server = stack.enter_context(petcd.Server(members=3 if name == "petcd_cluster" else 1))
        client = stack.enter_context(server.client())
        client["stock"] = "3"
        stack.enter_context(client.queue("mails")).push("to bob")
        stack.enter_context(client.topic("news")).publish("first")
        stack.enter_context(client.registry().register("web", "10.0.0.8:80"))
        if name.endswith(".observe"):
            stack.enter_context(client.election("scheduler")).campaign("10.0.0.8")
        # Python 3.11's `ast.parse` is not thread-safe, so the threads share one code object.
        code = compiled(EXAMPLES[name].replace("2379", str(server.port)))
        runs = [threads.submit(run_example, name, code, server) for _ in range(participants)]
        while name.endswith("Client.watch") and not runs[0].done():
            client["config/color"] = "blue"
        for run in as_completed(runs):
            run.result()
