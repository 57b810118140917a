"""Every argument of the client's constructors and of the recipes has an effect, or is rejected.

`CASES` has two values for each argument, and a function that observes the difference on a server.
The difference must also appear when any one other argument is given. `test_protection` covers
malformed values and the environment variables.
"""

import inspect
import itertools
import re
import time
from collections.abc import Callable
from contextlib import ExitStack, suppress
from datetime import timedelta
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

import pytest

import petcd
from petcd import errors
from petcd.client import methods
from petcd.client.blocking.recipes.methods import Recipes
from petcd.client.dialing import DialError
from petcd.client.errors import AUTH_NOT_ENABLED
from petcd.transport.tls.contexts import ServerTls, TlsSettings
from testkit.polling import wait_until
from tests.support.tls.certificates import Authority

WAIT_S = 30
NAMESPACES = (f"{number}/" for number in itertools.count())
FACTORIES = {
    **{name: getattr(Recipes, name) for name in vars(Recipes) if not name.startswith("_")},
    "lease": petcd.Client.lease,
    "register": petcd.Registry.register,
    "balancer": petcd.Registry.balancer,
    "group": petcd.Topic.group,
}


def parameters(function: Callable) -> dict[str, inspect.Parameter]:
    found = inspect.signature(function).parameters
    return {name: each for name, each in found.items() if name != "self"}


@pytest.fixture(scope="module")
def server():
    with petcd.Server() as server:
        yield server


class Trial(ExitStack):
    """One recipe with one set of arguments, in an empty namespace."""

    def __init__(self, server: petcd.Server, kind: str, arguments: dict) -> None:
        super().__init__()
        self.client = self.enter_context(server.client(namespace=next(NAMESPACES), timeout=WAIT_S))
        self.kind, self.calls = kind, []
        self.arguments = {
            name: self.recorder(value)
            if name in ("on_lost", "task", "check", "on_change")
            else value
            for name, value in arguments.items()
        }
        self.folder = Path(self.enter_context(TemporaryDirectory()))
        if arguments.get("file"):
            self.arguments["file"] = self.folder / arguments["file"]

    def recorder(self, result: object) -> Callable:
        return lambda *_: self.calls.append(result) or result

    def new(self):
        owners = (self.client, self.client.registry(), self.client.topic("topic"))
        owner = next(each for each in owners if hasattr(each, self.kind))
        return getattr(owner, self.kind)(**self.arguments)

    def use(self):
        """Creates the recipe, and makes it write its keys."""
        if self.kind == "group":
            self.enter_context(self.client.topic("topic")).publish("")
        recipe = self.new()
        if self.kind == "singleton" and "task" not in self.arguments:
            recipe(lambda _: None)
        if self.kind == "double_barrier":
            self.callback(recipe.give_up)
        elif hasattr(recipe, "__enter__"):
            self.enter_context(recipe)
        self.result = {
            "election": lambda: recipe.campaign(""),
            "barrier": lambda: recipe.hold(),
            "double_barrier": lambda: recipe.enter(0),
            "counter": lambda: recipe.add(),
            "queue": lambda: recipe.push(""),
            "topic": lambda: recipe.publish(""),
            "registry": lambda: self.enter_context(recipe.register("web", "a:1")),
            "lease": lambda: self.client.put("key", "", lease=recipe),
        }.get(self.kind, lambda: None)()
        return recipe

    def stored(self):
        self.use()
        return self.client.range(prefix="")


def in_keys(trial: Trial) -> bool:
    return any("second" in kv.key + kv.value for kv in trial.stored())


def long_lease(trial: Trial) -> bool:
    return any(trial.client.leases.status(kv.lease).ttl == 120 for kv in trial.stored() if kv.lease)


def long_retention(trial: Trial) -> bool:
    return max(trial.client.leases.status(kv.lease).ttl for kv in trial.stored() if kv.lease) > 7200


def called(trial: Trial) -> bool:
    trial.use()
    wait_until(lambda: trial.calls)
    return trial.calls[0] == "second"


def told_of_loss(trial: Trial) -> bool:
    trial.use()
    trial.client._leases.skip(1000)
    wait_until(lambda: trial.calls)
    return trial.calls == ["second"]


def waits(trial: Trial) -> bool:
    """Whether the `with` statement outlasts holders that leave once it has started to wait."""
    client, lease = trial.client, trial.enter_context(trial.client.lease(60))
    for seat in "12":
        client.put(f"{trial.arguments['name']}/write/{seat}", "", lease=lease)
    watch = client.watch
    client.watch = lambda *args, **options: lease.revoke() or watch(*args, **options)
    with suppress(TimeoutError):
        return bool(trial.use())
    return False


def granted(trial: Trial) -> bool:
    with suppress(errors.DeadlineExceeded):
        return bool(trial.use())
    return False


def renewed(trial: Trial) -> bool:
    lease = trial.use()
    lease.stop()
    return lease.state == "draining"


def redelivered(trial: Trial) -> bool:
    queue = trial.use()
    queue.pull(0).again()
    return queue.pull(0) is not None


def delayed(trial: Trial) -> bool:
    queue = trial.use()
    with suppress(KeyError), queue.pull(0):
        raise KeyError
    return queue.pull(0) is None


def holds_two(trial: Trial) -> bool:
    with suppress(errors.ResourceExhausted):
        trial.use(), trial.use()
    stored = trial.client.range(prefix="")
    return sum("/jobs/" in kv.key or "/messages/" in kv.key for kv in stored) == 2


def checked_again(trial: Trial) -> bool:
    trial.use()
    if trial.arguments["every"] == 3600:
        time.sleep(0.05)
    else:
        wait_until(lambda: trial.calls[12:], timeout_s=WAIT_S)  # By default, this takes a minute.
    return len(trial.calls) > 1


def cached(trial: Trial) -> bool:
    trial.client["second"] = "1"
    return "second" in trial.use()


def cached_number(trial: Trial) -> bool:
    trial.client[key := trial.arguments.setdefault("prefix", "first")] = "1"
    return trial.use()[key] == 1


def told_of_change(trial: Trial) -> bool:
    key = trial.arguments.setdefault("prefix", "first")
    trial.use()
    trial.client[key] = "1"
    return wait_until(lambda: trial.calls) == ["second"]


def omits_bad_value(trial: Trial) -> bool:
    trial.arguments["codec"] = petcd.JSON
    trial.client[trial.arguments.setdefault("prefix", "first")] = "{"
    return not trial.use()


def saved_to_file(trial: Trial) -> bool:
    trial.arguments.setdefault("prefix", "first")
    trial.use().close()
    return any(trial.folder.iterdir())


def picks(trial: Trial) -> list:
    for name, weight in itertools.product(("first", "second"), (0, 1)):
        registry = trial.client.registry()
        trial.enter_context(registry.register(name, f"a:{weight}", metadata={"weight": weight}))
    balancer = trial.use()
    return [balancer.pick(), balancer.pick()]


def lists_second_queue(trial: Trial) -> bool:
    trial.enter_context(trial.client.queue("second")).push("")
    return bool(trial.new())


class Case(NamedTuple):
    """`observe` returns False with the value `off`, and True with the value `on`."""

    off: object
    on: object
    observe: Callable[[Trial], bool]


CASES = {
    **dict.fromkeys(("name", "prefix", "address"), Case("first", "second", in_keys)),
    "metadata": Case({}, {"zone": "second"}, in_keys),
    "ttl": Case(60, timedelta(minutes=2), long_lease),
    "max_age": Case(3600, timedelta(hours=2), long_retention),
    "on_lost": Case("first", "second", told_of_loss),
    "task": Case("first", "second", called),
    "timeout": Case(timedelta(0), timedelta(seconds=WAIT_S), waits),
    "reentrant": Case(False, True, lambda trial: trial.use().acquire(timeout=0)),
    "seats": Case(1, 2, lambda trial: not trial.use().locked()),
    "count": Case(2, 1, lambda trial: trial.use() and trial.result),
    "attempts": Case(1, 2, redelivered),
    "retry_delay": Case(0, timedelta(minutes=1), delayed),
    **dict.fromkeys(("max_jobs", "max_messages", "capacity"), Case(1, 2, holds_two)),
    "codec": Case(None, petcd.JSON, lambda trial: trial.stored()[0].value == '""'),
    "after": Case(None, 0, lambda trial: trial.use().pull(0) is not None),
    "check": Case(False, True, lambda trial: bool(trial.stored())),
    "every": Case(3600, timedelta(milliseconds=2), checked_again),
    "renew": Case(False, True, renewed),
    "policy": Case(
        "round robin", "weighted", lambda trial: len({s.key for s in picks(trial)}) == 1
    ),
    "lease timeout": Case(0, timedelta(seconds=WAIT_S), granted),
    "queues prefix": Case("first", "second", lists_second_queue),
    "cache prefix": Case("first", "second", cached),
    "cache codec": Case(None, petcd.JSON, cached_number),
    "election codec": Case(None, petcd.JSON, lambda trial: trial.stored()[0].value == '""'),
    "on_change": Case("first", "second", told_of_change),
    "keep_last_good": Case(False, True, omits_bad_value),
    "file": Case(None, "cache.json", saved_to_file),
    "balancer name": Case("first", "second", lambda trial: picks(trial)[0].name == "second"),
}
BASE = {"name": "first", "address": "a:1", "seats": 1, "count": 1, "ttl": 60, "after": 0}


def is_deprecated(arguments: dict) -> bool:
    """Released versions accept these combinations, in which one argument can have no effect."""
    has_no_check = "every" in arguments and "check" not in arguments
    return has_no_check or ("on_lost" in arguments and arguments.get("renew") is False)


@pytest.mark.parametrize(
    ("kind", "name"), [(kind, name) for kind in FACTORIES for name in parameters(FACTORIES[kind])]
)
def test_an_argument_of_a_recipe_has_an_effect(server, kind: str, name: str) -> None:
    cases = {n: CASES.get(f"{kind} {n}") or CASES[n] for n in parameters(FACTORIES[kind])}
    base, case = {n: value for n, value in BASE.items() if n in cases}, cases[name]
    others = [{n: each.on} for n, each in cases.items() if each.observe is not case.observe]
    for other, is_on in itertools.product([{}, *others], (False, True)):
        arguments = base | other | {name: case.on if is_on else case.off}
        with Trial(server, kind, arguments) as trial:
            if is_deprecated(arguments):
                with pytest.warns(DeprecationWarning):
                    trial.new()
            else:
                assert case.observe(trial) is is_on, arguments


def subsets(arguments: dict) -> list[dict]:
    sizes = range(len(arguments) + 1)
    return [dict(s) for size in sizes for s in itertools.combinations(arguments.items(), size)]


@pytest.fixture
def recording(serve, tmp_path):
    """Provides a CA, a function that starts a server, and the last request of each method."""
    authority, seen = Authority(tmp_path), {}
    pair = authority.sign("server")

    def start(**settings) -> str:
        server = serve()
        for path in (methods.AUTHENTICATE, methods.PUT):

            def record(call, body: bytes, path=path) -> None:
                seen[path] = body, call.deadline - time.monotonic()
                call.fail(9, AUTH_NOT_ENABLED)

            server.unary(path, record)
        files = {"cert_file": pair.cert, "key_file": pair.key}
        tls = ServerTls(TlsSettings(**files, **settings), print) if settings else None
        return f"127.0.0.1:{server.start(tls).address[1]}"

    return authority, start, seen


@pytest.mark.parametrize("create", [petcd.Client, petcd.Client.from_env])
def test_every_combination_of_the_clients_arguments_has_an_effect(
    create, recording, monkeypatch
) -> None:
    authority, start, seen = recording
    plain, secure = start(), start(client_cert_auth=False)
    monkeypatch.setenv("ETCDCTL_ENDPOINTS", plain)
    monkeypatch.setenv("ETCDCTL_COMMAND_TIMEOUT", "30s")
    values = {"codec": petcd.JSON, "namespace": "shop/", "timeout": timedelta(hours=1)}
    values |= {"user": "ann", "password": "secret", "tls": petcd.Tls(ca=authority.ca)}
    for given in subsets({n: values[n] for n in parameters(create) if n != "endpoints"}):
        if create is petcd.Client:
            given["endpoints"] = secure if "tls" in given else plain
        if ("user" in given) != ("password" in given):
            with pytest.raises(errors.InvalidArgument, match="without a"):
                create(**given)
            continue
        seen.clear()
        with create(**given) as client, pytest.raises(errors.FailedPrecondition):
            client.put("key", "value")
        (put, left_s), (login, _) = seen[methods.PUT], seen.get(methods.AUTHENTICATE, (b"", 0))
        effects = {"codec": b'"value"' in put, "namespace": b"shop/" in put, "timeout": left_s > 60}
        effects |= {"user": b"ann" in login, "password": b"secret" in login}
        assert effects == {name: name in given for name in effects}


def test_every_combination_of_the_tls_arguments_has_an_effect(recording) -> None:
    authority, start, _ = recording
    address = start(client_cert_auth=True, trusted_ca_file=authority.ca)
    pair = authority.sign("client")
    values = {"ca": authority.ca, "cert": pair.cert, "key": pair.key}
    values |= {"server_name": "other.invalid", "verify": False}
    for given in subsets({name: values[name] for name in parameters(petcd.Tls)}):
        if ("cert" in given) != ("key" in given) or {"ca", "verify"} <= given.keys():
            with pytest.raises(errors.InvalidArgument):
                petcd.Client(address, tls=petcd.Tls(**given))
            continue
        with petcd.Client(address, tls=petcd.Tls(**given)) as client:
            channel, connects = client._calls.channel, False
            with suppress(DialError):
                channel.io.connect(channel.endpoints, None, lambda: True).close()
                connects = True
        is_trusted = "verify" in given or ("ca" in given and "server_name" not in given)
        assert connects == (is_trusted and "cert" in given), given


def test_every_duration_is_declared_to_accept_a_timedelta() -> None:
    """mypy then checks that each one is converted before it is used."""
    for title in petcd.__all__:
        for name, method in inspect.getmembers(getattr(petcd, title), inspect.isfunction):
            if not name.startswith("_") or (name == "__init__" and title.endswith("Client")):
                for each in parameters(method).values():
                    if re.search(r"timeout|ttl|delay|_age|every|seconds|_s$", each.name):
                        assert re.search("Duration|timedelta", str(each)), (title, name, each)
