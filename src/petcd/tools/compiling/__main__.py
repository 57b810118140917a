"""Compiles, in place, the copy of petcd in the current directory.

`build.compile_copy` runs this module in a subprocess.
"""

import os
from pathlib import Path

from setuptools import Extension, setup

from petcd.tools.compiling.build import VARIABLE, WITH_PROFILE
from petcd.tools.compiling.extensions import CompileOnAllCores, hot_extensions
from petcd.tools.compiling.profile_guided import build_with_profile


def build(extensions: list[Extension]) -> None:
    setup(
        name="petcd",
        packages=[],
        py_modules=[],
        ext_modules=extensions,
        cmdclass={"build_ext": CompileOnAllCores},
        script_args=["build_ext", "--force", "--build-lib", ".", "--build-temp", "build"],
    )


if os.environ.get(VARIABLE) == WITH_PROFILE:
    build_with_profile(hot_extensions("petcd"), build, Path("build", "profile").absolute())
else:
    build(hot_extensions("petcd"))
