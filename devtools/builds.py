"""A compiled copy of petcd, and wheels.

A compiled copy is stored in `.cache` with a hash of its sources, and is used only while that hash
matches. Compiling never changes the sources in the checkout. With `PETCD_COMPILE=profile`, every
command builds and uses a copy with profile-guided optimization, as the releases have it.
"""

import hashlib
import os
import shutil
import signal
import subprocess
import sysconfig
import zipfile
from pathlib import Path

from devtools.environment import CACHE, PYTHON, ROOT, activated, ensure, pip
from devtools.output import DevError, progress

COMPILED = CACHE / "compiled"  # petcd with its hot modules compiled
WHEEL_CACHE = CACHE / "wheel"
WHEEL_SOURCES = ("src/petcd", "pyproject.toml", "constraints.txt", "README.md", "LICENSE", "NOTICE")
DIST = ROOT / "dist"


def compile_mode() -> str:
    """Returns the value of PETCD_COMPILE for a build that must compile."""
    return "profile" if os.environ.get("PETCD_COMPILE") == "profile" else "1"


def sources_stamp(*names: str) -> str:
    """Returns a hash of these files and directories, including data such as the console's pages."""
    digest = hashlib.sha256((sysconfig.get_config_var("SOABI") + compile_mode()).encode())
    roots = [ROOT / name for name in names]
    for path in (path for root in roots for path in [root, *sorted(root.rglob("*"))]):
        if path.is_file() and path.parent.name != "__pycache__":
            digest.update(str(path.relative_to(ROOT)).encode() + b"\0" + path.read_bytes())
    return digest.hexdigest()[:16]


def is_current(copy: Path, *directories: str) -> bool:
    """Returns whether the compiled `copy` was built from what `directories` contain now."""
    try:
        return (copy / "stamp").read_text() == sources_stamp(*directories)
    except OSError:
        return False


def has_compiled_petcd() -> bool:
    return is_current(COMPILED, "src/petcd")


def has_c_compiler() -> bool:
    compilers = [os.environ.get("CC", ""), "cc", "gcc", "clang"]
    return any(name and shutil.which(name) for name in compilers)


def ensure_build_tools() -> None:
    if not has_c_compiler():
        raise DevError("no C compiler found; on Debian or Ubuntu, run apt-get install gcc")
    ensure("runtime", "dev")


def compile_petcd() -> None:
    """Builds the compiled copy of petcd, unless it is current."""
    ensure_build_tools()
    if has_compiled_petcd():
        return
    shutil.rmtree(COMPILED, ignore_errors=True)
    stamp = sources_stamp("src/petcd")
    command = [str(PYTHON), "-m", "petcd.cli.petcd", "compile", "--into", str(COMPILED)]
    before = signal.signal(signal.SIGINT, lambda *_: None)  # on Ctrl-C, let the command clean up
    done = subprocess.run(command, env=activated(), check=False)
    signal.signal(signal.SIGINT, before)
    if done.returncode:
        raise SystemExit(done.returncode)  # the command has printed the reason
    (COMPILED / "stamp").write_text(stamp)


def build_wheels(directory: Path, *, only_plain: bool) -> Path:
    """Replaces `directory` with one that holds the pure-Python wheel and the compiled wheel.

    Returns the compiled wheel, or with `only_plain` the pure-Python wheel. pip builds the compiled
    wheel as `pip install .` does, unless a current compiled copy can be packed instead.
    """
    ensure("runtime", "dev")
    shutil.rmtree(ROOT / "build", ignore_errors=True)  # may hold modules that have been deleted
    shutil.rmtree(directory, ignore_errors=True)
    arguments = ("--no-deps", "--wheel-dir", str(directory), str(ROOT))
    pip("--no-build-isolation", *arguments, verb="wheel", variables={"PETCD_COMPILE": "0"})
    [plain] = directory.glob("*.whl")
    print(plain, flush=True)
    if only_plain:
        return plain
    if has_compiled_petcd():
        command = [str(PYTHON), "-m", "petcd.tools.compiling.wheel", str(plain), str(COMPILED)]
        subprocess.run(command, env=activated(), check=True)
        [compiled] = set(directory.glob("*.whl")) - {plain}
        return compiled
    ensure_build_tools()
    stamp = sources_stamp("src/petcd")
    compiled = Path(shutil.copy(compiled_wheel(), directory))
    print(compiled, flush=True)
    keep_as_compiled_copy(compiled, stamp)
    return compiled


def compiled_wheel() -> Path:
    """Returns the wheel that `pip install .` builds. It is cached until its sources change."""
    if not is_current(WHEEL_CACHE, *WHEEL_SOURCES):
        stamp = sources_stamp(*WHEEL_SOURCES)
        shutil.rmtree(ROOT / "build", ignore_errors=True)
        shutil.rmtree(WHEEL_CACHE, ignore_errors=True)
        arguments = ("--no-deps", "--wheel-dir", str(WHEEL_CACHE), str(ROOT))
        with progress("compiling petcd (a few minutes)"):
            pip(*arguments, verb="wheel", variables={"PETCD_COMPILE": compile_mode()})
        (WHEEL_CACHE / "stamp").write_text(stamp)
    [wheel] = WHEEL_CACHE.glob("*.whl")
    return wheel


def keep_as_compiled_copy(wheel: Path, stamp: str) -> None:
    """Replaces the compiled copy of petcd with the modules in `wheel`."""
    shutil.rmtree(COMPILED, ignore_errors=True)
    with zipfile.ZipFile(wheel) as archive:
        modules = [name for name in archive.namelist() if ".dist-info/" not in name]
        archive.extractall(COMPILED, modules)
    (COMPILED / "stamp").write_text(stamp)


def install_wheel(wheel: Path, venv: Path) -> None:
    """Creates the virtual environment `venv` and installs `wheel` into it.

    petcd's dependencies and the test tools come from `.venv`, so no network is needed. Python does
    not read the `.pth` files of a directory that is added this way, so the editable installation
    of the checkout stays invisible.
    """
    subprocess.run([PYTHON, "-m", "venv", "--without-pip", venv], check=True)
    pip("--no-deps", "--no-index", str(wheel), python=venv / "bin" / "python")
    [shared] = PYTHON.parents[1].glob("lib/python*/site-packages")
    [own] = venv.glob("lib/python*/site-packages")
    (own / "dependencies.pth").write_text(f"{shared}\n")
