"""Profile-guided optimization, for the released wheels.

    build with counters  -->  run `training`  -->  build again, with the recorded profile

Both builds use -O2 and the same paths, because the compiler finds a function's counts by the name
of its object file and the shape of its optimized code. Together they take about three times as long
as the default build.
"""

import copy
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

from setuptools import Extension

# An untrained function is optimized as without a profile, instead of for size. Threads can make
# the counts inconsistent.
GCC_FLAGS = ("-fprofile-partial-training", "-fprofile-correction")
MERGE = ("xcrun", "llvm-profdata") if sys.platform == "darwin" else ("llvm-profdata",)
TRAINING = (sys.executable, "-m", "petcd.tools.compiling.training")


def build_with_profile(
    extensions: list[Extension], build: Callable[[list[Extension]], None], profile: Path
) -> None:
    """Calls `build` before and after the training. `profile` is a new directory for the counts."""
    build(with_flags(extensions, [f"-fprofile-generate={profile}"]))
    if subprocess.run(TRAINING, check=False).returncode:
        raise SystemExit("error: the training for the profile failed")
    build(with_flags(extensions, [f"-fprofile-use={profile}", *prepare(profile)]))


def with_flags(extensions: list[Extension], flags: list[str]) -> list[Extension]:
    """Returns a copy of `extensions` in which the shared library is built with `flags`."""
    library, *modules = copy.deepcopy(extensions)
    library.extra_compile_args = [*library.extra_compile_args, "-O2", *flags]
    library.extra_link_args = [*library.extra_link_args, *flags]
    return [library, *modules]


def prepare(profile: Path) -> tuple[str, ...]:
    """Makes the recorded counts readable for their compiler, and returns that compiler's flags."""
    if any(profile.rglob("*.gcda")):
        return GCC_FLAGS
    recorded_by_clang = list(profile.glob("*.profraw"))
    if not recorded_by_clang:
        raise SystemExit("error: the training recorded no profile")
    output = f"--output={profile / 'default.profdata'}"
    subprocess.run([*MERGE, "merge", output, *recorded_by_clang], check=True)
    return ()
