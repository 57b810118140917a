"""Registers this package and its modules under python-etcd3's module names.

Every name refers to the module object that petcd itself uses. Importing a file a second time under
another name would create second copies of its classes, and `except` and `isinstance` would then
not recognize the exceptions and events that the client creates.
"""

import sys

_PACKAGE = "petcd.compat.etcd3"
_MESSAGE_MODULES = ("etcd3.etcdrpc.kv_pb2", "etcd3.etcdrpc.rpc_pb2")


def install() -> None:
    """Make `import etcd3` and imports of its submodules load petcd's drop-in replacement.

    Call this function before you import a library that imports `etcd3`. It affects the whole
    process, and takes precedence over an installed python-etcd3. Further calls have no effect.

    Raises:
        RuntimeError: Another `etcd3` package has already been imported.

    Example:
        ```python
        import petcd.compat.etcd3

        petcd.compat.etcd3.install()
        from apscheduler.jobstores.etcd import EtcdJobStore
        ```
    """
    present = sys.modules.get("etcd3")
    if present is not None and present is not sys.modules[_PACKAGE]:
        raise RuntimeError(
            f"cannot install petcd's etcd3 replacement: {present!r} is already imported; "
            "call install() before importing any library that imports etcd3"
        )
    for name, module in sys.modules.copy().items():
        if name == _PACKAGE or name.startswith(f"{_PACKAGE}."):
            sys.modules[name.removeprefix("petcd.compat.")] = module
    for name in _MESSAGE_MODULES:
        sys.modules[name] = sys.modules[f"{_PACKAGE}.etcdrpc"]
