"""Checks which packages of src/petcd may import which, by walking their syntax trees.

Imports must follow the layer table below. Pure packages use no clock, randomness, socket, file or
thread, and no shipped code imports the tests, the benchmarks or the simulator.
"""

import ast
import re
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.harness.syntax_trees import statements

ROOT = Path(__file__).resolve().parents[2]
SRC = ROOT / "src"

# Each layer may import only the layers before it. Names in one string share a layer.
LAYERS = (
    *("base version", "wire", "core", "storage", "transport", "client", "proxy", "doctor", "api"),
    *("server", "embedded", "tools", "cli", "errors results compat pytest_plugin __main__"),
)
RANKS = {name: rank for rank, names in enumerate(LAYERS) for name in names.split()}
# What each package of `core` may import from the rest of `core`.
INSIDE_CORE = {
    "raft": (),
    "mvcc": (),
    "lease": ("mvcc.sorted_keys",),
    "auth": (),
    "cluster": (),
    "member": ("raft", "mvcc", "lease", "auth", "cluster"),
}
# The parts of `server`. Each may import only the parts before it.
INSIDE_SERVER = (
    *("config", "observability", "process", "audit", "tracing", "peers", "start", "offline"),
    *("durability", "snapshots", "cycle", "lease_renewal", "login", "runtime", "integrity"),
    *("membership", "retention", "space_alarm", "timers", "autopilot", "peer_requests"),
    *("components", "engine", "backup", "metrics", "health", "hosting", "client_services"),
    *("client_ports", "server"),
)
PURE_PACKAGES = ("petcd.base.buckets", "petcd.wire", "petcd.core", "petcd.tools.go_template")

EFFECT_MODULES = {
    *("time", "datetime", "random", "secrets", "uuid"),  # clock and randomness
    *("socket", "select", "selectors", "ssl", "http", "urllib"),  # network
    *("os", "io", "pathlib", "shutil", "tempfile", "mmap", "fcntl", "logging"),  # files
    *("threading", "concurrent", "multiprocessing", "subprocess", "signal"),  # concurrency
    *("asyncio", "sched", "queue"),
}
EFFECT_BUILTINS = {"open", "input", "print", "exec", "eval", "__import__"}

# third-party packages that our packages may import; the others come from pyproject.toml only
OUTSIDE_OF_PURE_PACKAGES: dict[str, set[str]] = {
    "mvcc": {"sortedcontainers", "google_crc32c"},
    "lease": {"sortedcontainers"},
    "member": {"sortedcontainers"},
}
OUTSIDE = {
    *("uvloop", "lmdb", "google_crc32c", "sortedcontainers", "yaml", "dns", "rich"),
    *("dotenv", "tomlkit", "ifaddr"),
    *("bcrypt", "cryptography", "OpenSSL", "jwt", "nacl"),
}
# Runs where there are these: in builds, in tests, and where somebody wants traces.
OUTSIDE_OF_SERVERS = {
    "petcd.pytest_plugin": {"pytest", "pytest_asyncio"},
    "petcd.tools.config_render.jinja": {"jinja2"},
    "petcd.server.tracing.collector": {"opentelemetry"},
    "petcd.server.tracing.provider": {"opentelemetry"},
    "petcd.tools.compiling.extensions": {"mypyc", "setuptools"},
    "petcd.tools.compiling.__main__": {"setuptools"},
    "petcd.tools.compiling.backend": {"setuptools"},
    "petcd.tools.compiling.profile_guided": {"setuptools"},
}
NOT_SHIPPED = {"tests", "bench", "sim", "faults", "testkit", "devtools", "conftest"}

ARCHITECTURE = ROOT / "contributing/architecture.md"


def module_name(path: Path) -> str:
    parts = path.relative_to(SRC).with_suffix("").parts
    return ".".join(parts[:-1] if parts[-1] == "__init__" else parts)


def imported_names(tree: ast.Module, module: str, is_package: bool) -> Iterator[str]:
    """Every imported module as an absolute dotted name, `from a import b` as `a.b`."""
    for node in statements(tree):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            base = node.module or ""
            if node.level:
                keep = len(module.split(".")) - node.level + (1 if is_package else 0)
                above = module.split(".")[:keep]
                base = ".".join([*above, base] if base else above)
            yield from (f"{base}.{alias.name}" for alias in node.names)


def is_within(name: str, prefix: str) -> bool:
    return name == prefix or name.startswith(prefix + ".")


def is_pure(module: str) -> bool:
    return any(is_within(module, package) for package in PURE_PACKAGES)


def layer_complaint(module: str, target: str) -> str | None:
    """Why `module` may not import the petcd module `target`, or None when it may."""
    _, layer, package, *_ = [*module.split("."), "", ""]
    _, target_layer, *_ = [*target.split("."), ""]
    if layer and RANKS.get(target_layer, len(LAYERS)) > RANKS[layer]:
        return f"{module} imports {target}, which is in a higher layer"
    if layer == target_layer == "core":
        allowed = (package, *INSIDE_CORE[package])
        if not any(is_within(target, f"petcd.core.{name}") for name in allowed):
            return f"{module} imports {target}; {package} may import only {', '.join(allowed)}"
    if layer == target_layer == "server":
        allowed = INSIDE_SERVER[: INSIDE_SERVER.index(package) + 1]
        if not any(is_within(target, f"petcd.server.{name}") for name in allowed):
            return f"{module} imports {target}, which is a later part of server"
    return None


def complaint_about(module: str, target: str) -> str | None:
    """Why `module` may not import `target`, or None when it may."""
    package = module.removeprefix("petcd.").removeprefix("core.").split(".")[0]
    top = target.split(".")[0]
    if top in NOT_SHIPPED:
        return f"{module} imports {target}, which is not shipped"
    if top == "petcd":
        return layer_complaint(module, target)
    if top in sys.stdlib_module_names:
        if is_pure(module) and top in EFFECT_MODULES:
            return f"{module} imports {target}; {package} is pure: have it passed in"
        return None
    if top in OUTSIDE_OF_SERVERS.get(module, ()):
        return None
    if top not in (OUTSIDE_OF_PURE_PACKAGES.get(package, set()) if is_pure(module) else OUTSIDE):
        return f"{module} imports {target}, which {package} may not depend on"
    return None


def complaints(source: str, module: str, is_package: bool = False) -> list[str]:
    tree = ast.parse(source)
    found = [complaint_about(module, name) for name in imported_names(tree, module, is_package)]
    if is_pure(module):
        found += [
            f"{module}:{node.lineno} calls {node.func.id}()"
            for node in ast.walk(tree)
            if isinstance(node, ast.Call)
            and isinstance(node.func, ast.Name)
            and node.func.id in EFFECT_BUILTINS
        ]
    return [line for line in found if line]


def shipped_files() -> list[Path]:
    return sorted((SRC / "petcd").rglob("*.py"))


def test_imports_go_downwards_and_pure_packages_stay_pure() -> None:
    found = [
        line
        for path in shipped_files()
        for line in complaints(path.read_text(), module_name(path), path.stem == "__init__")
    ]
    assert not found, "\n" + "\n".join(found)


def test_every_package_has_its_row_in_the_table() -> None:
    top = SRC / "petcd"
    packages = {path.name for path in top.iterdir() if path.is_dir() and any(path.glob("*.py"))}
    assert packages <= set(RANKS), f"no row for {sorted(packages - set(RANKS))}"


def test_the_architecture_page_has_every_package() -> None:
    page = ARCHITECTURE.read_text()
    missing = {
        path.name
        for path in (SRC / "petcd").iterdir()
        if path.is_dir() and any(path.glob("*.py")) and f"\n| `{path.name}` |" not in page
    }
    assert not missing, f"contributing/architecture.md has no row for {sorted(missing)}"


def test_packages_that_the_architecture_page_names_have_a_row_there() -> None:
    rows = re.findall(r"^\| (`.*`) \| .* \|(.*)\|$", ARCHITECTURE.read_text(), re.MULTILINE)
    packages, named = (
        {name for cell in column for name in re.findall(r"`(\w+)`", cell)}
        for column in zip(*rows, strict=True)
    )
    missing = (named & RANKS.keys()) - packages
    assert not missing, f"contributing/architecture.md has no row for {sorted(missing)}"


def test_the_architecture_page_shows_the_order_of_the_parts_of_server() -> None:
    section = ARCHITECTURE.read_text().split("## The parts of the server")[1].split("\n## ")[0]
    cells = re.findall(r"^\| (`.*?`) \|", section, re.MULTILINE)
    assert tuple(re.findall(r"`(\w+)", " ".join(cells))) == INSIDE_SERVER


def walked_functions(page: str) -> list[tuple[str, str]]:
    """(file, function) of each step of the page's walks through the code."""
    steps = re.findall(r"^\| .* \| `([\w/]+\.py)` \| (`.*`) \|$", page, re.MULTILINE)
    return [(file, name) for file, names in steps for name in re.findall(r"`([\w.]+)`", names)]


def defined_names(path: Path) -> set[str]:
    """Functions of a module, and methods as `Class.method`."""
    names, functions = set(), (ast.FunctionDef, ast.AsyncFunctionDef)
    for node in ast.parse(path.read_text()).body if path.exists() else ():
        if isinstance(node, functions):
            names.add(node.name)
        elif isinstance(node, ast.ClassDef):
            members = [part for part in node.body if isinstance(part, functions)]
            names |= {f"{node.name}.{part.name}" for part in members}
    return names


def test_the_architecture_page_walks_through_functions_that_exist() -> None:
    steps = walked_functions(ARCHITECTURE.read_text())
    assert len(steps) > 20
    gone = [
        f"{file}: {name}" for file, name in steps if name not in defined_names(SRC / "petcd" / file)
    ]
    assert not gone, "contributing/architecture.md names what has moved: " + ", ".join(gone)


def test_the_bench_and_the_faults_do_not_look_into_the_server() -> None:
    """It must load petcd and etcd alike, over the wire; it may share the message classes."""
    found = []
    public_interface = (
        *("bench/client_calls.py", "bench/embedded_calls.py", "bench/failover/host_program.py"),
        "testkit/hosts/writer.py",
    )
    packages = ("bench", "faults", "testkit")
    for path in sorted(path for package in packages for path in (ROOT / package).rglob("*.py")):
        for name in imported_names(ast.parse(path.read_text()), f"bench.{path.stem}", False):
            if str(path.relative_to(ROOT)) in public_interface and name == "petcd":
                continue
            if path.parent.name in ("aging", "features", "recipes") and name == "petcd":
                continue  # the public client and its recipes load both servers
            if path.name == "shim.py" and name == "petcd.core.member.unfinished.Unfinished":
                continue  # the shim runs inside a petcd member, which it kills between two steps
            if path.parent.name == "on_hosts" and name == "petcd":
                continue  # the incidents' applications use the public client
            if path.parent.name in ("disasters", "leaks") and name.endswith(".authority.Authority"):
                continue  # it issues the same certificates for all servers
            if path.parent.name in ("failover", "loads") and name.endswith(".self_signed"):
                continue  # likewise
            if path.parent.name == "leaks" and is_within(name, "petcd.api.json_gateway"):
                continue  # it encodes the requests for the JSON gateway
            if is_within(name, "petcd") and not is_within(name, "petcd.wire"):
                found.append(f"{path.relative_to(ROOT)} imports {name}")
    assert not found, "\n" + "\n".join(found)


@pytest.mark.parametrize(
    ("module", "source", "named"),
    [
        (
            "petcd.core.mvcc.store",
            "from petcd.core.lease.lessor import Lessor",
            "petcd.core.lease.lessor.Lessor",
        ),
        ("petcd.core.mvcc.store", "from ..lease import lessor", "petcd.core.lease.lessor"),
        ("petcd.core.mvcc.store", "import time", "time"),
        ("petcd.core.member.member", "from os import path", "os.path"),
        ("petcd.core.raft.log", "import sortedcontainers", "sortedcontainers"),
        ("petcd.core.raft.log", "def f():\n    open('x')", "open()"),
        ("petcd.storage.wal.log", "from petcd.api import http", "petcd.api.http"),
        ("petcd.transport.h2", "from petcd import client", "petcd.client"),
        ("petcd.server.main", "import petcd.cli.etcd", "petcd.cli.etcd"),
        ("petcd.client.tls", "import petcd.server.engine", "petcd.server.engine"),
        ("petcd.api.v3.kv", "import petcd.server.engine", "petcd.server.engine"),
        ("petcd.server.cycle.mailbox", "from ..engine import Engine", "petcd.server.engine"),
        ("petcd.server.main", "import requests", "requests"),
        ("petcd.server.main", "from sim import network", "sim.network"),
    ],
)
def test_a_forbidden_import_is_caught_and_named(module: str, source: str, named: str) -> None:
    (line,) = complaints(source, module)
    assert module in line and named in line


@pytest.mark.parametrize(
    ("module", "source"),
    [
        ("petcd.core.mvcc.store", "from petcd.wire.kv import KeyValue\nimport sortedcontainers"),
        ("petcd.core.mvcc.store", "from . import errors\nfrom .index import Index\nimport struct"),
        (
            "petcd.storage.wal.log",
            "from petcd.core.raft.types import Entry\nimport os, google_crc32c",
        ),
        ("petcd.server.main", "import asyncio\nimport uvloop\nfrom petcd.api.v3 import kv"),
    ],
)
def test_an_allowed_import_passes(module: str, source: str) -> None:
    assert complaints(source, module) == []
