"""The development tools. They are not shipped.

The modules in this directory implement `./dev`. They run before `.venv` exists, so they import only
the standard library and each other. `./dev` starts the subpackages as programs in `.venv`.
"""
