"""Regenerates the stubs of the etcd3 package for the installed protobuf version.

The package ships stubs from 2018, which current protobuf versions cannot load. The old stubs
contain the message descriptors, from which protoc generates new stubs. Usage: `python
fresh_stubs.py ETCD3_DIRECTORY`.
"""

import ast
import re
import sys
from pathlib import Path

from google.protobuf.descriptor_pb2 import FileDescriptorSet
from grpc_tools import protoc

NAMES = ("kv", "auth", "rpc")


def description(module: Path) -> bytes:
    """The longest text that is given as `serialized_pb`."""
    given = [
        node.value
        for node in ast.walk(ast.parse(module.read_text()))
        if isinstance(node, ast.keyword) and node.arg == "serialized_pb"
    ]
    [text] = [each.value for each in ast.walk(given[0]) if isinstance(each, ast.Constant)]
    return text if isinstance(text, bytes) else str(text).encode("latin-1")


def main(folder: Path) -> int:
    stubs = folder / "etcd3" / "etcdrpc"
    files = FileDescriptorSet()
    for name in NAMES:
        files.file.add().ParseFromString(description(stubs / f"{name}_pb2.py"))
    described = folder / "etcd3.descriptors"
    described.write_bytes(files.SerializeToString())
    protos = [f"{name}.proto" for name in NAMES]
    code = int(
        protoc.main(["", f"--descriptor_set_in={described}", f"--python_out={stubs}", *protos])
    )
    for name in NAMES:
        module = stubs / f"{name}_pb2.py"
        source = re.sub(
            r"^import (\w+_pb2)", r"from etcd3.etcdrpc import \1", module.read_text(), flags=re.M
        )
        module.write_text(source)
    return code


if __name__ == "__main__":
    sys.exit(main(Path(sys.argv[1])))
