"""The puts and transactions of etcd's Go client are canonical, so they take the fast path."""

import subprocess
from concurrent.futures import ThreadPoolExecutor

import grpc
import pytest

from petcd.wire.canonical import is_canonical
from petcd.wire.kv import PutRequest, TxnRequest
from tests.support.harness.external_tools import etcd_release

TXN = 'mod("k") = "0"\nvalue("k") != ""\n\nput k v\nget --prefix k\n\ndel k\nput other v\n\n'


@pytest.mark.parametrize("series", ["3.5", "3.7"])
def test_the_requests_of_etcdctl_are_not_encoded_again(series):
    received = []
    record = grpc.unary_unary_rpc_method_handler(lambda body, _: received.append(body) or b"")
    methods = grpc.method_handlers_generic_handler(
        "etcdserverpb.KV", {"Put": record, "Txn": record}
    )
    server = grpc.server(ThreadPoolExecutor(1), [methods])
    port = server.add_insecure_port("127.0.0.1:0")
    server.start()
    try:
        etcdctl = [etcd_release(series) / "etcdctl", f"--endpoints=127.0.0.1:{port}"]
        put = ["put", "key", "v" * 300, "--lease=7fffffffffffffff", "--prev-kv"]
        subprocess.run([*etcdctl, *put], capture_output=True, check=True)
        subprocess.run([*etcdctl, "txn"], input=TXN.encode(), capture_output=True, check=True)
    finally:
        server.stop(0).wait()
    assert len(TxnRequest.decode(received[1]).failure) == 2
    assert is_canonical(PutRequest.tables(), received[0])
    assert is_canonical(TxnRequest.tables(), received[1])
