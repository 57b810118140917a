"""`./dev oldest`: tests petcd as the `.deb` and a cautious administrator run it.

The tests run on the distribution's Python, with the lowest versions that `pyproject.toml` allows
for petcd's dependencies, and without root. They run in a temporary copy of the checkout, because
the unprivileged user may be unable to read the checkout itself.
"""

import os
import pwd
import re
import shutil
import subprocess
import tempfile
from pathlib import Path

from devtools.environment import ROOT, activated, ensure, pip, requirements
from devtools.output import DevError, progress, say

SYSTEM_PYTHON = "/usr/bin/python3"
OLDEST_PYTHON = "Python 3.11."  # The lowest dependencies have no wheels for later versions.
COPIED = ("src", "sim", "tests", "testkit", "pyproject.toml", "README.md", "LICENSE", "NOTICE")
TEST_TOOLS = ("pytest", "pytest-timeout", "hypothesis", "grpcio", "h2", "httptools")
TESTS = (
    "tests/smoke/test_apis.py",
    "tests/smoke/test_member_imports.py",
    "tests/integration/embedded/test_server.py::test_a_closed_server_leaks_no_resources",
    "tests/integration/storage/test_datadir.py::test_a_read_only_parent_is_a_clear_error",
    "tests/unit/server/login/test_jwt_tokens.py",
    "tests/unit/base/go_text",
    "tests/unit/base/test_saved_text.py",
    "tests/unit/api/json_gateway",
    "tests/unit/api/v2/test_v2_keys_request.py",
    "tests/unit/server/config/test_settings.py",
    "tests/unit/transport/http1/test_http1_server.py",
)
PROCESS_TESTS = ("tests/robustness/test_start.py::test_a_read_only_directory_is_reported",)
# google-crc32c only warns if it falls back to pure Python.
CHECK_EXTENSIONS = ("-W", "error", "-c", "import google_crc32c, lmdb.cpython, uvloop")


def lowest_requirements() -> list[str]:
    """Returns petcd's dependencies, each pinned to its lower bound."""
    return [
        re.sub(r">=([^,;]+)[^;]*", r"==\1", line)
        for line in requirements("runtime")
        if ">=" in line
    ]


def install(copy: Path) -> Path:
    """Copies the checkout, installs it into a new virtual environment, and returns the latter."""
    ignored = shutil.ignore_patterns("__pycache__", "*.egg-info")
    for name in COPIED:
        if (ROOT / name).is_dir():
            shutil.copytree(ROOT / name, copy / name, ignore=ignored)
        else:
            shutil.copy(ROOT / name, copy)
    venv = copy / ".venv"
    subprocess.run([SYSTEM_PYTHON, "-m", "venv", "--without-pip", venv], check=True)
    tools = [line for line in requirements("dev") if re.split("[<>]", line)[0] in TEST_TOOLS]
    wanted = (*lowest_requirements(), *tools, "--editable", str(copy))
    pip(
        "--no-compile",
        "--only-binary=:all:",
        *wanted,
        python=venv / "bin" / "python",
        is_locked=False,
    )
    return venv


def run_unprivileged(command: list[str], copy: Path, env: dict[str, str]) -> int:
    if os.geteuid() != 0:
        return subprocess.run(command, cwd=copy, env=env, check=False).returncode
    user = pwd.getpwnam("nobody")
    subprocess.run(["chown", "-Rh", f"{user.pw_uid}:{user.pw_gid}", copy], check=True)
    return subprocess.run(
        command, cwd=copy, env=env, user=user.pw_uid, group=user.pw_gid, extra_groups=[]
    ).returncode


def test(arguments: list[str]) -> int:
    """Runs the tests that `arguments` name, by default a smoke test and the parsers' tests."""
    if not os.path.exists(SYSTEM_PYTHON):
        raise DevError(f"{SYSTEM_PYTHON} is missing; install the distribution's python3 package")
    version = subprocess.check_output([SYSTEM_PYTHON, "-V"], text=True).strip()
    if not version.startswith(OLDEST_PYTHON):
        say(f"skipped: {SYSTEM_PYTHON} is {version}, and the lowest dependencies need Python 3.11")
        return int(os.environ.get("CI") == "true")
    ensure("runtime")
    # The default temporary directory can be below a private directory, too.
    with tempfile.TemporaryDirectory(prefix="petcd-oldest-", dir="/tmp") as name:
        copy = Path(name)
        with progress(f"installing the lowest dependencies for {version}"):
            venv = install(copy)
        env = {key: text for key, text in activated(venv).items() if not key.startswith("PYTHON")}
        env.update(HOME=name, TMPDIR=name, USER="nobody", LOGNAME="nobody")
        python = str(venv / "bin" / "python")
        selections = [arguments] if arguments else [["--phase=fast", *TESTS], [*PROCESS_TESTS]]
        code = run_unprivileged([python, *CHECK_EXTENSIONS], copy, env)
        for selection in selections:
            code = code or run_unprivileged([python, "-m", "pytest", *selection], copy, env)
        return code
