"""Builds the modules in `hot_modules` as C extensions, with mypyc and parallel C compilers.

    petcd/**/*.py  -- mypyc -->  one C file per module  -->  translation units of several files
    units          -- cc    -->  one shared library, and a small extension per module that loads it

A single translation unit would allow more inlining, but keeps one core busy for minutes. One unit
per module would parse the same half megabyte of declarations a hundred times.

This module runs only during builds, where setuptools and mypy are installed.
"""

import math
import sys
import sysconfig
from concurrent.futures import ThreadPoolExecutor, as_completed
from contextlib import suppress
from pathlib import Path

from mypyc.build import mypycify
from setuptools import Extension
from setuptools.command.build_ext import build_ext
from setuptools.errors import CompileError, ExecError

from petcd.server.process.cgroups import processors
from petcd.tools.compiling.hot_modules import HOTTEST, hot_paths

# These flags make mypy ignore missing imports, because a build environment lacks some of petcd's
# runtime dependencies. The strict type check is left to `./dev lint`.
MYPY_FLAGS = ("--config-file=", "--ignore-missing-imports", "--follow-imports=silent")
# These compiler flags let the shared library's functions call each other directly, without a symbol
# lookup. That is safe because no other code looks up those functions by name.
DIRECT_CALLS = ("-fvisibility=hidden", "-fno-plt")
# The maximum number of bytes of C source that are combined into one translation unit. This size
# yields about fifteen units, which can be compiled in parallel.
UNIT_BYTES = 2_000_000
QUICK_UNIT = "quick_unit"  # file name prefix of the translation units compiled with -Og by default


def hot_extensions(package: str) -> list[Extension]:
    """Returns the shared library, then the per-module extensions, for the sources in `package`.

    Exits the process if mypy finds an error.
    """
    library, *modules = mypycify(
        [*MYPY_FLAGS, *hot_paths(package)],
        opt_level="1",
        debug_level="0",
        multi_file=True,
    )
    library.extra_compile_args.append("-w")  # no warnings: mypyc's -Werror would make them fatal
    library.extra_compile_args.extend(DIRECT_CALLS)
    sources = [Path(source) for source in library.sources]
    hottest = [source for source in sources if is_hottest(source)]
    others = [source for source in sources if source not in hottest]
    library.sources = joined(hottest, "unit") + joined(others, QUICK_UNIT)
    return [library, *modules]


def is_hottest(source: Path) -> bool:
    """Returns whether to optimize a C file: True for `HOTTEST` modules and mypyc's runtime."""
    module = source.stem.removeprefix("__native_petcd___").replace("___", "/")
    package, _, name = module.rpartition("/")
    return name in HOTTEST.get(package, ()) or not source.name.startswith("__native_")


def joined(sources: list[Path], name: str) -> list[str]:
    """Writes C translation units that each `#include` several of the `sources`.

    Returns the paths of the units, largest first.
    """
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
    """Returns the total size of `sources` in bytes, as an estimate of their compile time."""
    return sum(source.stat().st_size for source in sources)


class CompileOnAllCores(build_ext):
    """Compiles source files in parallel. setuptools parallelizes only across extensions."""

    def build_extensions(self) -> None:
        """Compiles the object files, then lets setuptools link them."""
        self._compile_header()
        cores = math.ceil(processors())  # a container sees more CPUs than its quota lets it use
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
        """Precompiles Python.h, which saves two thirds of each small extension's compile time.

        gcc automatically uses the precompiled header instead of Python.h. Other compilers,
        including clang on macOS, ignore the precompiled header.
        """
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
        is_quick = (
            Path(source).name.startswith(QUICK_UNIT) and "-O2" not in extension.extra_compile_args
        )
        level = ["-Og"] if is_quick else []
        [made] = self.compiler.compile(
            [source],
            output_dir=self.build_temp,
            include_dirs=[str(Path(self.build_temp, "headers")), *extension.include_dirs],
            extra_postargs=[*extension.extra_compile_args, *level],
        )
        return str(made)
