"""Lists the public names of `etcd3`, and records which names and arguments the calls have used."""

import functools
import inspect
import sys
from importlib import import_module

import etcd3

MODULES = ("client", "events", "exceptions", "leases", "locks", "members", "transactions")
MODULES += ("utils", "watch")
# The functions that receive the `**kwargs` of the client's methods, by the start of their names.
FORWARDED = {
    "get_all": "client.Etcd3Client.get_all_response",
    "get_prefix": "client.Etcd3Client._build_get_range_request",
    "get_range": "client.Etcd3Client._build_get_range_request",
    "get": "client.Etcd3Client.get_response",
    "add_watch": "watch.Watcher.add_callback",
    "watch": "watch.Watcher.add_callback",
}


def is_public(name):
    return not name.startswith("_")


def definitions():
    """Yields the path, owner, name and value of each class, function, method and property."""
    for short in MODULES:
        module = import_module(f"etcd3.{short}")
        for name, value in list(vars(module).items()):
            is_code = inspect.isclass(value) or inspect.isfunction(value)
            if is_public(name) and is_code and "etcd3." in value.__module__:
                yield f"{short}.{name}", module, name, value
                for attribute in dir(value) if inspect.isclass(value) else ():
                    if is_public(attribute) or attribute == "__init__":
                        member = inspect.getattr_static(value, attribute)
                        yield f"{short}.{name}.{attribute}", value, attribute, member


def names(client):
    """Returns each public name, and each parameter with its position and its default."""
    found = {f"etcd3.{name}" for name in etcd3.__all__}
    found |= {f"client.Etcd3Client.{name}" for name in vars(client) if is_public(name)}
    for path, _, _, value in definitions():
        found.add(path)
        parameters = inspect.signature(value).parameters if inspect.isfunction(value) else {}
        for position, each in enumerate(parameters.values()):
            if each.kind is each.POSITIONAL_OR_KEYWORD and each.name != "self":
                found.add(f"{path}({each.name} at {position})")
            if each.default is not each.empty:
                found.add(f"{path}({each.name}={each.default!r})")
    rpc = etcd3.etcdrpc
    found |= {f"etcdrpc.{name}" for name in dir(rpc) if name[0].isupper()}
    for name in ("PutResponse", "Compare", "RangeRequest", "WatchCreateRequest", "AlarmRequest"):
        message = getattr(rpc, name, object)()
        found |= {f"etcdrpc.{name}.{each}" for each in dir(message) if each[0].isupper()}
    return sorted(found)


def arguments_of(name, function):
    """Returns the named parameters of a function, including those that it forwards."""
    parameters = inspect.signature(function).parameters.values()
    named = {each.name for each in parameters if each.kind is each.POSITIONAL_OR_KEYWORD}
    if any(each.kind is each.VAR_KEYWORD for each in parameters):
        module, *path = next(v for k, v in FORWARDED.items() if name.startswith(k)).split(".")
        target = functools.reduce(getattr, path, import_module(f"etcd3.{module}"))
        supplied = {"key", "callback"} | ({"range_end"} if "prefix" in name else set())
        named |= arguments_of(name, target) - supplied
    return named - {"self"}


def record_calls():
    """Returns the set of python-etcd3's functions and arguments, from which calls remove theirs.

    Calls that python-etcd3 makes itself do not count.
    """
    unused = set()

    def recording(path, function):
        signature = inspect.signature(function)
        arguments = arguments_of(function.__name__, function)
        unused.update([path], (f"{path}({name})" for name in arguments))

        @functools.wraps(function)
        def record(*positional, **keywords):
            if not sys._getframe(1).f_globals.get("__name__", "").startswith("etcd3."):
                given = [*list(signature.parameters)[: len(positional)], *keywords]
                unused.difference_update([path], (f"{path}({name})" for name in given))
            return function(*positional, **keywords)

        return record

    for path, owner, name, value in list(definitions()):
        if inspect.isclass(owner) and name not in vars(owner):
            continue
        if isinstance(value, property):
            setattr(owner, name, property(recording(path, value.fget)))
        elif inspect.isfunction(value):
            setattr(owner, name, recording(path, value))
    etcd3.client = import_module("etcd3.client").client
    return unused
