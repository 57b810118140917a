"""Compiles, in place, the copy of petcd in the current directory.

`build.compile_copy` runs this module in a subprocess.
"""

from setuptools import setup

from petcd.tools.compiling.extensions import CompileOnAllCores, hot_extensions

setup(
    name="petcd",
    packages=[],
    py_modules=[],
    ext_modules=hot_extensions("petcd"),
    cmdclass={"build_ext": CompileOnAllCores},
    script_args=["build_ext", "--build-lib", ".", "--build-temp", "build"],
)
