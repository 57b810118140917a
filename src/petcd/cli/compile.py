"""`petcd compile`: compiles the performance-critical modules with mypyc, which roughly halves the
cost of a request.

By default, the command builds a wheel from a compiled copy of the installed petcd, and pip installs
that wheel. `--into DIR` leaves the installation unchanged and writes a compiled copy to DIR, for
use with PYTHONPATH.
"""

import os
import shutil
import tempfile
from contextlib import closing
from pathlib import Path

from petcd.cli.ctl.exits import ERROR, CommandError
from petcd.cli.ctl.output.bar import Bar
from petcd.cli.ctl.session import Session
from petcd.cli.framework.commands import Command, UsageError
from petcd.cli.framework.flags import STRING, Flag
from petcd.tools.compiling.build import CannotCompile, check_compiler, compile_copy
from petcd.tools.compiling.hot_modules import are_compiled
from petcd.tools.compiling.wheel import description, install, installed, pack

PACKAGE = Path(__file__).parents[1]


def run(session: Session) -> None:
    """Compile the installed petcd in place, or into the directory given by `--into`."""
    if session.args:
        raise UsageError(f"unexpected argument {session.args[0]!r}")
    try:
        if into := session.flags.string("into"):
            check_compiler()
            make_copy(PACKAGE, Path(into).resolve())
        elif are_compiled():
            session.console.line("petcd is already compiled")
        else:
            replace_installed()
            session.console.line("petcd is compiled; restart members to use the compiled modules")
    except CannotCompile as error:
        raise CommandError(ERROR, str(error)) from None
    except OSError as error:
        where = f"{error.filename}: " if error.filename else ""
        raise CommandError(ERROR, f"{where}{(error.strerror or str(error)).lower()}") from None
    except KeyboardInterrupt:
        session.console.error_line("")  # ends the progress line
        raise CommandError(130, "interrupted; nothing was changed") from None


def make_copy(source: Path, directory: Path) -> None:
    """Compile a copy of `source` in a temporary directory, then rename the copy to `directory`.

    An earlier compiled copy in `directory` is replaced. Raises CannotCompile if `directory` is not
    empty and holds no compiled copy.
    """
    if directory.exists() and any(directory.iterdir()) and not any(directory.glob("*__mypyc.*")):
        raise CannotCompile(f"{directory} contains other files; pass a new directory to --into")
    work = directory.with_name(f".{directory.name}.part")
    shutil.rmtree(work, ignore_errors=True)
    try:
        work.mkdir(parents=True)
        _compile(source, work)
        shutil.rmtree(directory, ignore_errors=True)
        os.rename(work, directory)
    finally:
        shutil.rmtree(work, ignore_errors=True)


def replace_installed() -> None:
    """Replace the installed petcd with a compiled build.

    Running processes keep using the uncompiled modules until they restart.
    """
    plain = installed()
    check_compiler()
    with tempfile.TemporaryDirectory(prefix="petcd-compile-") as directory:
        work = Path(directory, "work")
        work.mkdir()
        _compile(PACKAGE, work)
        install(pack(work, description(plain), Path(directory)))


COMPILE = Command(
    "compile",
    run,
    """
Compiles the modules on the request hot path with mypyc, which increases throughput. Requires
a C compiler.""",
    (
        ("% compile", "replace the installed petcd with a compiled build"),
        ("% compile --into ./compiled", "leave the installation unchanged"),
    ),
    (
        Flag(
            "into",
            STRING,
            "",
            "write a compiled copy to this directory, for use with PYTHONPATH",
            guard=None,
        ),
    ),
    flag_error_code=UsageError.EXIT_CODE,
)


def _compile(source: Path, work: Path) -> None:
    with closing(Bar(100, "percent compiled")) as bar:
        compile_copy(source, work, bar.show)
