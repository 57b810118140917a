"""The hot modules as C extensions: mypyc translates them, and all cores compile the C.

    petcd/**/*.py  -- mypyc -->  a C file for each module  -->  units of some neighbours each
    units          -- cc    -->  one library; a small extension for each module takes it from there

One unit for everything lets a compiler inline more, but keeps one core busy for minutes. A unit for
each module reads the same half megabyte of declarations a hundred times.

Runs in builds only, where setuptools and mypy are installed: setup.py calls it.
"""

import os
import sys
import sysconfig
from concurrent.futures import ThreadPoolExecutor, as_completed
from contextlib import suppress
from pathlib import Path

from mypyc.build import mypycify
from setuptools import Extension
from setuptools.command.build_ext import build_ext
from setuptools.errors import CompileError, ExecError

from petcd.cli.compiling.hot_modules import HOTTEST, hot_paths

# Errors are found by the lint. A build has not all packages there that petcd needs to run.
MYPY_FLAGS = ("--config-file=", "--ignore-missing-imports", "--follow-imports=silent")
# Nobody else calls the library's functions by name, so they may call each other directly.
DIRECT_CALLS = ("-fvisibility=hidden", "-fno-plt")
UNIT_BYTES = 2_000_000  # some fifteen units: enough for the cores of most machines
QUICK_UNIT = "quick_unit"  # compiled with few optimisations


def hot_extensions(package: str) -> list[Extension]:
    """The library, then the small ones. `package` is the folder of petcd's sources.

    Ends the process when mypy finds an error."""
    library, *modules = mypycify(
        [*MYPY_FLAGS, *hot_paths(package)],
        opt_level="1",
        debug_level="0",
        multi_file=True,
    )
    library.extra_compile_args.append("-w")  # mypyc asks for -Werror, and compilers learn to warn
    library.extra_compile_args.extend(DIRECT_CALLS)
    sources = [Path(source) for source in library.sources]
    hottest = [source for source in sources if is_hottest(source)]
    others = [source for source in sources if source not in hottest]
    library.sources = joined(hottest, "unit") + joined(others, QUICK_UNIT)
    return [library, *modules]


def is_hottest(source: Path) -> bool:
    """Whether a C file is worth optimising: that of such a module, or of mypyc's own library."""
    module = source.stem.removeprefix("__native_petcd___").replace("___", "/")
    room, _, name = module.rpartition("/")
    return name in HOTTEST.get(room, ()) or not source.name.startswith("__native_")


def joined(sources: list[Path], name: str) -> list[str]:
    """Writes units that include neighbouring sources, and returns their paths, largest first."""
    units: list[list[Path]] = [[]]
    for source in sorted(sources):
        if size_of([*units[-1], source]) > UNIT_BYTES and units[-1]:
            units.append([])
        units[-1].append(source)
    paths = []
    for number, unit in enumerate(sorted(units, key=size_of, reverse=True)):
        path = unit[0].with_name(f"{name}_{number}.c")
        path.write_text("".join(f'#include "{source.name}"\n' for source in unit))
        paths.append(str(path))
    return paths


def size_of(sources: list[Path]) -> int:
    """Bytes of these files, which is what compiling them costs."""
    return sum(source.stat().st_size for source in sources)


class CompileOnAllCores(build_ext):
    """Compiles many sources at a time; setuptools does so for extensions, not for their sources."""

    def build_extensions(self) -> None:
        """Makes the objects, then has setuptools link them."""
        self._compile_header()
        cores = os.cpu_count() or 1
        with ThreadPoolExecutor(cores) as pool:
            futures = [
                [pool.submit(self._compile, extension, source) for source in extension.sources]
                for extension in self.extensions
            ]
            try:
                for done, unit in enumerate(as_completed(futures[0]), 1):
                    unit.result()
                    print(f"compiled {done} of {len(futures[0])}", flush=True)
                for extension, objects in zip(self.extensions, futures, strict=True):
                    extension.extra_objects = [future.result() for future in objects]
                    extension.sources = []
            except BaseException:
                pool.shutdown(cancel_futures=True)
                raise
        self.parallel = cores
        super().build_extensions()

    def _compile_header(self) -> None:
        """Saves two thirds of the time for a small extension, which is Python's header mostly. gcc
        takes this one before it looks for the text; others, as that of macOS, never ask for it."""
        if sys.platform == "darwin":
            return
        folder = Path(self.build_temp, "headers")
        folder.mkdir(parents=True, exist_ok=True)
        header = Path(sysconfig.get_paths()["include"], "Python.h")
        options = self.extensions[-1].extra_compile_args
        command = [*self.compiler.compiler_so, *options, "-x", "c-header", str(header)]
        with suppress(CompileError, ExecError):
            self.compiler.spawn([*command, "-o", str(folder / "Python.h.gch")])

    def _compile(self, extension: Extension, source: str) -> str:
        level = ["-Og"] if Path(source).name.startswith(QUICK_UNIT) else []
        [made] = self.compiler.compile(
            [source],
            output_dir=self.build_temp,
            include_dirs=[str(Path(self.build_temp, "headers")), *extension.include_dirs],
            extra_postargs=[*extension.extra_compile_args, *level],
        )
        return str(made)
