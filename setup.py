"""Builds petcd. With PETCD_COMPILE=1, also compiles its hot modules (see petcd/cli/compiling).

The default pure-Python build has every feature. Compiling needs a C compiler and mypy, takes a
minute or two, and roughly halves the CPU time per request.
"""

import os
import sys

from setuptools import setup

if os.environ.get("PETCD_COMPILE") == "1":
    sys.path.insert(0, "src")
    from petcd.cli.compiling.extensions import CompileOnAllCores, hot_extensions

    setup(ext_modules=hot_extensions("src/petcd"), cmdclass={"build_ext": CompileOnAllCores})
else:
    setup()
