"""Compiles, in place, the copy of petcd in the working directory. `build` runs this module."""

from setuptools import setup

from petcd.cli.compiling.extensions import CompileOnAllCores, hot_extensions

setup(
    name="petcd",
    packages=[],
    py_modules=[],
    ext_modules=hot_extensions("petcd"),
    cmdclass={"build_ext": CompileOnAllCores},
    script_args=["build_ext", "--build-lib", ".", "--build-temp", "build"],
)
