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

ROOT = Path(__file__).resolve().parents[2]
SRC = ROOT / "src"

# package -> what it may import of ours, as dotted prefixes below petcd (besides itself)
LAYERS: dict[str, tuple[str, ...]] = {
    "version": (),
    "go_text": (),
    "go_template": ("go_text",),
    "buckets": (),
    "prometheus": (),
    "slices": (),
    "untracked": (),
    "tracebacks": (),
    "scheduling": (),
    "saved_text": (),
    "base": (),
    "wire": (),
    "raft": (),
    "transport": ("scheduling", "base"),
    "mvcc": ("wire", "buckets", "slices", "base", "untracked"),
    "lease": ("wire", "buckets", "untracked"),
    "auth": ("wire", "buckets"),
    "cluster": ("wire", "buckets", "version"),
    "storage": ("wire", "raft.types", "buckets", "slices", "version"),
    "backup": ("wire", "mvcc", "storage", "buckets", "saved_text", "go_text"),
    "member": (
        *("wire", "raft", "mvcc", "lease", "auth", "cluster", "buckets", "slices", "version"),
        "tracebacks",
    ),
    "usage": ("wire", "mvcc", "buckets", "transport.call_meter"),
    "api": (
        *("usage", "buckets"),
        "scheduling",
        *("wire", "member", "mvcc", "lease", "auth", "cluster", "transport", "version"),
        *("base", "go_text", "slices", "tracebacks"),
    ),
    "json_gateway": ("scheduling", "wire", "transport", "go_text", "slices", "tracebacks"),
    "doctor": ("wire", "client", "go_text", "transport.tls"),
    "console": (
        *("doctor", "usage"),
        "scheduling",
        *("wire", "auth", "slices", "transport", "api", "json_gateway", "client", "proxy"),
    ),
    "peer": (
        "scheduling",
        *("wire", "raft.types", "cluster", "storage.disk_space", "transport", "version"),
        "prometheus",
    ),
    "server": (
        "doctor",
        "scheduling",
        *("wire", "raft", "mvcc", "lease", "auth", "cluster", "storage", "member"),
        *("transport", "api", "json_gateway", "console", "peer", "client", "proxy", "version"),
        *("base", "buckets", "go_text", "prometheus", "saved_text", "backup"),
    ),
    "client": ("wire", "transport", "version", "go_text"),
    "errors": ("client", "embedded.errors"),
    "results": ("client",),
    "compat": ("client", "wire"),
    "proxy": ("scheduling", "client", "wire", "transport", "prometheus", "version"),
    "embedded": (
        *("server", "storage", "member", "raft", "cluster", "mvcc", "lease", "auth"),
        *("peer", "client", "transport", "wire", "version", "go_text"),
    ),
    "pytest_plugin": ("client", "embedded"),
    "dns_server": ("client",),
    "config_render": ("client", "wire", "go_template", "go_text", "saved_text", "storage.files"),
    "pki": ("server.self_signed",),
    "cluster_files": ("pki", "server.config", "storage.datadir", "storage.files"),
    "cli": (
        *("wire", "client", "version", "go_text", "go_template", "saved_text", "buckets"),
        *("dns_server", "config_render", "cluster_files", "backup", "usage"),
    ),
}
# folders of a package -> what they may import of that package besides themselves
INNER_LAYERS: dict[str, tuple[str, ...]] = {
    "server.config": (),
    "server.start": ("server.config", "server.log", "server.passwords"),
    "server.snapshots": (
        *("server.log", "server.network", "server.loop_and_clocks"),
        *("server.committer", "server.long_jobs"),
    ),
    "server.metrics": ("server.engine",),
}
# the `etcd` command is the server's front; `etcdctl` starts fast because it is not
EXTRA_IMPORTS: dict[str, tuple[str, ...]] = {
    "petcd.lease.attached_keys": ("mvcc.sorted_keys",),
    # restoring makes a member's data directory
    "petcd.cli.ctl.member_replace": ("storage",),
    "petcd.cli.ctl.snapshot": ("server.config", "server.start.restore", "storage"),
    # `check perf` keeps a thousand calls going
    "petcd.cli.ctl.load": ("transport.http2.client_call", "transport.http2.client"),
    "petcd.cli.ctl2.member_import": (
        *("server.start.etcd_v2_keys", "server.start.etcd_v2_tree"),
        *("server.start.opening", "storage.errors"),
    ),
    "petcd.cli.ctl2.backup": ("server.start.backup", "storage.errors"),
    "petcd.cli.backup.restore": (
        *("server.config", "server.start.restore", "server.start.revision_bump"),
        "storage.snapshot_file",
    ),
    "petcd.cli.utl.defrag": ("storage",),
    "petcd.cli.utl.snapshot": (
        *("server.start.offline_snapshot", "server.start.opening", "storage.errors"),
    ),
    "petcd.cli.utl.hashkv": ("server.start.offline_checks", "mvcc.errors", "storage.bbolt_page"),
    "petcd.cli.utl.migrate": ("storage", "cluster.versions"),
    "petcd.cli.utl.lock_wait": ("storage.errors",),
    "petcd.cli.utl.verify": (
        *("server.start.offline_checks", "server.start.opening"),
        *("storage.datadir", "storage.errors", "lease.errors"),
    ),
    "petcd.cli.utl.take_over": (
        *("server.start.take_over", "server.start.opening", "storage", "transport.tls"),
    ),
    "petcd.cli.migrate.survey": ("cluster.versions",),
    "petcd.cli.migrate.cluster": (
        *("server.config", "server.old_members", "server.start.versions", "cluster.versions"),
    ),
    "petcd.cli.migrate.host": ("server.config", "server.start", "storage", "transport.tls"),
    "petcd.cli.recover.checks": ("cluster",),
    "petcd.cli.recover.command": (
        *("server.config", "server.start.opening", "storage.errors", "member.apply"),
        *("cluster", "transport.tls"),
    ),
    "petcd.cli.recover.directory": (
        *("server.config", "server.start", "storage", "cluster", "raft.types"),
    ),
    "petcd.cli.recover.peers": ("server.log_position", "peer", "cluster", "transport"),
    "petcd.cli.recover.survivor": (
        *("server.config", "server.start.opening", "storage", "member", "mvcc", "cluster"),
        "raft.types",
    ),
    "petcd.cli.serving": ("transport.event_loop",),
    "petcd.cli.etcd": ("server", "storage.errors"),
    "petcd.cli.supervised": ("embedded", "server.config", "server.log", "storage.errors"),
    "petcd.cli.etcd_gateway": ("proxy", "server.log"),
    "petcd.cli.etcd_grpc_proxy": (
        *("proxy", "server.log", "server.config", "server.self_signed"),
        *("transport.options", "transport.tls"),
    ),
    "petcd.cli.doctor": ("doctor",),
    "petcd.cli.console": ("console.standalone", "server.log"),
    "petcd.cli.backup.undo": ("mvcc.revision",),
    "petcd.cli.backup.run_events": ("mvcc.revision", "transport.grpc_status"),
    "petcd.cli.backup.run_history": ("mvcc", "member.meta", "member.timeline", "member.v2.notes"),
    "petcd.cli.backup.run_segments": ("mvcc.revision", "member.meta", "lease.lessor"),
    "petcd.cli.backup.run_snapshots": ("storage",),
    "petcd.cli.keys.file": ("storage.files",),
    "petcd.cli.keys.diff": ("storage.bbolt_page",),
    "petcd.cli.keys.history": ("mvcc.revision", "member.v2.notes"),
    "petcd.cli.keys.snapshots": ("storage", "mvcc", "lease.lessor", "member.v2.notes"),
    "petcd.cli.keys.sources": ("storage.bbolt_page", "storage.bbolt_reader"),
    "petcd.cli.etcd_help": ("server.config",),
}

PURE_PACKAGES = (
    *("buckets", "wire", "raft", "mvcc", "lease", "auth", "cluster", "member"),
    "go_template",
)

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
    *("uvloop", "lmdb", "google_crc32c", "sortedcontainers", "yaml", "dns"),
    *("bcrypt", "cryptography", "OpenSSL", "jwt", "nacl"),
}
# Runs where there are these: in builds, in tests, and where somebody wants traces.
OUTSIDE_OF_SERVERS = {
    "petcd.pytest_plugin": {"pytest", "pytest_asyncio"},
    "petcd.config_render.jinja": {"jinja2"},
    "petcd.server.tracing.collector": {"opentelemetry"},
    "petcd.server.tracing.provider": {"opentelemetry"},
    "petcd.cli.compiling.extensions": {"mypyc", "setuptools"},
    "petcd.cli.compiling.__main__": {"setuptools"},
    "petcd.cli.compiling.backend": {"setuptools"},
}
NOT_SHIPPED = {
    *("tests", "bench", "sim", "faults", "testkit", "package", "tools", "devtools", "conftest"),
}

ARCHITECTURE = ROOT / "docs" / "reference/architecture.md"


def module_name(path: Path) -> str:
    parts = path.relative_to(SRC).with_suffix("").parts
    return ".".join(parts[:-1] if parts[-1] == "__init__" else parts)


def imported_names(tree: ast.Module, module: str, is_package: bool) -> Iterator[str]:
    """Every imported module as an absolute dotted name, `from a import b` as `a.b`."""
    for node in ast.walk(tree):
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


def complaint_within_a_package(module: str, below: str) -> str | None:
    """Explain why a subpackage may not import its sibling `below`. Return None if it may."""
    folder = ".".join(module.split(".")[1:3])
    if folder not in INNER_LAYERS or below.split(".")[0] != folder.split(".")[0]:
        return None
    allowed = (folder, *INNER_LAYERS[folder])
    if any(is_within(below, prefix) for prefix in allowed):
        return None
    return f"{module} imports petcd.{below}; {folder} may import only {', '.join(allowed)}"


def complaint_about(module: str, target: str) -> str | None:
    """Why `module` may not import `target`, or None when it may."""
    package = module.split(".")[1] if "." in module else ""
    top = target.split(".")[0]
    if top in NOT_SHIPPED:
        return f"{module} imports {target}, which is not shipped"
    if top == "petcd":
        below = target.removeprefix("petcd").removeprefix(".")
        allowed = (package, *LAYERS.get(package, ()), *EXTRA_IMPORTS.get(module, ()))
        if package and not any(is_within(below, prefix) for prefix in allowed):
            return f"{module} imports {target}; {package} may import only {', '.join(allowed)}"
        return complaint_within_a_package(module, below)
    if top in sys.stdlib_module_names:
        if package in PURE_PACKAGES and top in EFFECT_MODULES:
            return f"{module} imports {target}; {package} is pure: have it passed in"
        return None
    if top in OUTSIDE_OF_SERVERS.get(module, ()):
        return None
    if top not in (
        OUTSIDE_OF_PURE_PACKAGES.get(package, set()) if package in PURE_PACKAGES else OUTSIDE
    ):
        return f"{module} imports {target}, which {package} may not depend on"
    return None


def complaints(source: str, module: str, is_package: bool = False) -> list[str]:
    tree = ast.parse(source)
    found = [complaint_about(module, name) for name in imported_names(tree, module, is_package)]
    if module.split(".")[1:2] and module.split(".")[1] in PURE_PACKAGES:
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
    assert packages <= set(LAYERS), f"no row for {sorted(packages - set(LAYERS))}"


def test_the_architecture_page_has_every_package() -> None:
    page = ARCHITECTURE.read_text()
    missing = {
        path.name
        for path in (SRC / "petcd").iterdir()
        if path.is_dir() and any(path.glob("*.py")) and f"\n| `{path.name}` |" not in page
    }
    assert not missing, f"docs/reference/architecture.md has no row for {sorted(missing)}"


def test_packages_that_the_architecture_page_names_have_a_row_there() -> None:
    rows = re.findall(r"^\| (`.*`) \| .* \|(.*)\|$", ARCHITECTURE.read_text(), re.MULTILINE)
    packages, named = (
        {name for cell in column for name in re.findall(r"`(\w+)`", cell)}
        for column in zip(*rows, strict=True)
    )
    missing = (named & LAYERS.keys()) - packages
    assert not missing, f"docs/reference/architecture.md has no row for {sorted(missing)}"


def walked_functions(page: str) -> list[tuple[str, str]]:
    """(file, function) of each step of the page's walks through the code."""
    steps = re.findall(r"^\| .* \| `([\w/]+\.py)` \| (`.*`) \|$", page, re.MULTILINE)
    return [(file, name) for file, names in steps for name in re.findall(r"`([\w.]+)`", names)]


def defined_names(path: Path) -> set[str]:
    """Functions of a module, and methods as `Class.method`."""
    names = set()
    for node in ast.parse(path.read_text()).body if path.exists() else ():
        if isinstance(node, ast.FunctionDef):
            names.add(node.name)
        elif isinstance(node, ast.ClassDef):
            members = [part for part in node.body if isinstance(part, ast.FunctionDef)]
            names |= {f"{node.name}.{part.name}" for part in members}
    return names


def test_the_architecture_page_walks_through_functions_that_exist() -> None:
    steps = walked_functions(ARCHITECTURE.read_text())
    assert len(steps) > 20
    gone = [
        f"{file}: {name}" for file, name in steps if name not in defined_names(SRC / "petcd" / file)
    ]
    assert not gone, "docs/reference/architecture.md names what has moved: " + ", ".join(gone)


def test_the_bench_and_the_faults_do_not_look_into_the_server() -> None:
    """It must load petcd and etcd alike, over the wire; it may share the message classes."""
    found = []
    public_interface = (
        *("bench/client_calls.py", "bench/embedded_calls.py", "bench/failover/host_program.py"),
    )
    packages = ("bench", "faults", "testkit")
    for path in sorted(path for package in packages for path in (ROOT / package).rglob("*.py")):
        for name in imported_names(ast.parse(path.read_text()), f"bench.{path.stem}", False):
            if str(path.relative_to(ROOT)) in public_interface and name == "petcd":
                continue
            if path.name == "shim.py" and name == "petcd.member.unfinished.Unfinished":
                continue  # the shim runs inside a petcd member, which it kills between two steps
            if is_within(name, "petcd") and not is_within(name, "petcd.wire"):
                found.append(f"{path.relative_to(ROOT)} imports {name}")
    assert not found, "\n" + "\n".join(found)


@pytest.mark.parametrize(
    ("module", "source", "named"),
    [
        ("petcd.mvcc.store", "from petcd.lease.lessor import Lessor", "petcd.lease.lessor.Lessor"),
        ("petcd.mvcc.store", "from ..lease import lessor", "petcd.lease.lessor"),
        ("petcd.mvcc.store", "import time", "time"),
        ("petcd.member.member", "from os import path", "os.path"),
        ("petcd.raft.log", "import sortedcontainers", "sortedcontainers"),
        ("petcd.raft.log", "def f():\n    open('x')", "open()"),
        ("petcd.storage.wal", "from petcd.raft.raft import Raft", "petcd.raft.raft.Raft"),
        ("petcd.transport.h2", "from petcd import wire", "petcd.wire"),
        ("petcd.server.main", "import petcd.cli.etcd", "petcd.cli.etcd"),
        ("petcd.cli.etcdctl", "import petcd.server.engine", "petcd.server.engine"),
        ("petcd.server.config.flag", "import petcd.server.engine", "petcd.server.engine"),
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
        ("petcd.mvcc.store", "from petcd.wire.kv import KeyValue\nimport sortedcontainers"),
        ("petcd.mvcc.store", "from . import errors\nfrom .index import Index\nimport struct"),
        ("petcd.storage.wal", "from petcd.raft.types import Entry\nimport os, google_crc32c"),
        ("petcd.server.main", "import asyncio\nimport uvloop\nfrom petcd.api.v3 import kv"),
    ],
)
def test_an_allowed_import_passes(module: str, source: str) -> None:
    assert complaints(source, module) == []
