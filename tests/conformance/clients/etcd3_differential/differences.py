"""The intentional differences between python-etcd3 and the drop-in.

Each key is the first cell of a row in the last table of contributing/client-behavior.md.
Each case is a call, and how its outcome starts with python-etcd3 and with the drop-in. The calls
run in order, and leave the same store with both libraries.
"""

TYPE, VALUE, ATTRIBUTE = "raises TypeError", "raises ValueError", "raises AttributeError"
FAILED, TIMED_OUT = "raises ConnectionFailedError", "raises WatchTimedOut"
COMPACTED = "'a', start_revision=etcd.compact(revision()) or 1"

DIFFERENCES = {
    "`limit`, `revision`, `count_only`, `min_*` and `max_*`": [
        ("reset() and len(list(etcd.get_prefix('a', limit=1)))", "3", "1"),
        ("len(list(etcd.get_all(limit=1)))", TYPE, "1"),
        ("etcd.get('a', revision=revision() - 1)[0]", TYPE, "b'1'"),
    ],
    "A prefix that ends in `0xff`": [(r"len(list(etcd.get_prefix(b'\xff')))", VALUE, "0")],
    "`None` for a flag, number or list": [
        ("etcd.get('a', serializable=None)[0]", TYPE, "b'2'"),
        ("etcd.transaction([])[0]", TYPE, "True"),
        ("len(list(etcd.list_alarms(None)))", TYPE, "0"),
    ],
    "An unusable `lease`, `callback`, `port` or `cert_key`, or `range_end` with a prefix": [
        ("etcd3.utils.lease_to_id(object())", "0", TYPE),
        ("etcd.cancel_watch(etcd.add_watch_callback('a', None))", "None", TYPE),
        ("connect(port=None).close()", "None", VALUE),
        ("connect(cert_cert=cert, cert_key=key).close()", "None", VALUE),
        ("etcd.watch_prefix('a', range_end='z')[1]()", "None", TYPE),
    ],
    "`get_range`, `get_all`, `members`, `list_alarms`": [
        (f"bool(connect(port=closed_port).{call})", "True", FAILED)
        for call in ("get_range('a', 'b')", "get_all()", "members", "list_alarms()")
    ],
    "`hash()`": [("etcd.hash() == [etcd.lease(5000, 11), etcd.hash()][1]", "False", "True")],
    "`user` and `password`": [
        ("bool(connect(port=closed_port, user='a', password='x'))", "raises UNAVAILABLE", "True"),
        ("connect(user='a', password='x').get('a')[0]", "raises FAILED_PRECONDITION", "b'2'"),
    ],
    "`endpoints`": [("connect(endpoints=[f'127.0.0.1:{port}']).get('a')[0]", TYPE, "b'2'")],
    "`grpc_options`": [
        (
            "connect(grpc_options=[('grpc.absolute_max_metadata_size', 1)]).get('a')[0]",
            "raises",
            "b'2'",
        )
    ],
    "Proxy environment variables": [
        ("len(proxied({}, environment={'http_proxy': 'http://PROXY'})[1])", "1", "0")
    ],
    "Large responses": [
        ("len([etcd.put(f'big{n}', bytes(1_100_000)) for n in range(4)])", "4", "4"),
        ("len(list(etcd.get_prefix('big')))", "raises RESOURCE_EXHAUSTED", "4"),
    ],
    "The `timeout` of `snapshot`": [
        ("outlasts_timeout(3)", "False", "True"),
        ("etcd.delete_prefix('big').deleted", "4", "4"),
    ],
    "Errors": [
        ("caught(lambda: etcd.revoke_lease(9), etcd3.Etcd3Exception)", "raises NOT_FOUND", "True"),
        ("error_of(lambda: etcd.revoke_lease(9)).code() is grpc.StatusCode.NOT_FOUND", "T", "F"),
        ("bool(str(error_of(lambda: etcd.lease(5000, 11))))", "False", "True"),
    ],
    "An absent sub-message": [
        ("bool(etcd.put('new', '1', prev_kv=True).prev_kv)", "True", "False"),
        ("rpc.PutResponse().prev_kv == None", "False", "True"),
    ],
    "Assignments to messages": [
        ("assigned(rpc.PutResponse(), 'header', rpc.ResponseHeader()).ByteSize()", ATTRIBUTE, "2"),
        ("rpc.kv_pb2.KeyValue(key='text').key", TYPE, "'text'"),
    ],
    "Low-level names": [("bool(etcd.kvstub)", "True", ATTRIBUTE)],
    "`filters`": [("etcd.watch('a', filters=[0])[1]()", ATTRIBUTE, "None")],
    "The first watch ID": [("connect().add_watch_callback('quiet', id)", "0", "1")],
    "A callback that blocks or watches": [
        (
            "called_back(connect(), lambda c: "
            "assigned(c.watcher, 'timeout', seconds(original=0.1)) and c.watch('a')[1]())",
            f"'{TIMED_OUT}",
            "'None",
        )
    ],
    "A rejected watch": [("etcd.watch('b', range_end='a')[1]()", "None", "raises CANCELLED")],
    "`watch_once`": [
        (f"etcd.watch_once({COMPACTED})", ATTRIBUTE, "raises RevisionCompactedError"),
        ("bool(etcd.watch_once_response('a', start_revision=1))", "True", "raises RevisionComp"),
        (
            "etcd.watch_once('quiet', seconds(drop_in=1), progress_notify=True)",
            "raises IndexError",
            TIMED_OUT,
        ),
        ("etcd.watch_once('quiet', -1)", VALUE, TIMED_OUT),
    ],
    "Watches without a connection": [
        (
            "using(connect(port=closed_port, timeout=seconds(drop_in=1)), lambda c: c.watch('a'))",
            f"'{FAILED}",
            f"'{TIMED_OUT}",
        )
    ],
    "Watches at `close()`": [
        ("len(list([w := (c := connect()).watch('a')[0], c.close()][0]))", "raises CANCELLED", "0")
    ],
    "`with etcd.lock(name):`": [
        (
            "bool(type('L', (etcd3.Lock,), {'acquire': lambda *_: False})('l').__enter__())",
            "True",
            "raises TimeoutError",
        )
    ],
    "A second `acquire` by the holder": [
        (
            "[k := etcd.lock('l'), k.acquire(), k.acquire(0), k.release()] and bool(k.lease)",
            "F",
            "T",
        )
    ],
}

LOW_LEVEL = (
    r"client\.EtcdTokenCallCredentials.*",
    r"client\.Etcd3Client\.(channel|metadata|call_credentials|\w+stub)",
    r"etcdrpc\.(\w+Stub|\w+Servicer|DESCRIPTOR)",
    r"etcdrpc\.(Auth|Alarm|Compaction|Defragment|Hash|Lease|Member|MoveLeader|Snapshot|Status)\w+",
    r"etcdrpc\.(RequestOp|(Put|DeleteRange|Txn|Watch|WatchCancel)Request)",
    r"etcdrpc\.\w+\.(DESCRIPTOR|Extensions|\w+Extension|UnknownFields)",
    r"watch\.Watcher\.__init__.*",
    r"watch\.Watch\.iterator.*",  # The attribute of this name hides the method.
)
"""Patterns for the names of the row "Low-level names"."""
RENAMED = ("utils.to_bytes(maybe_bytestring at 0)", "watch.Watcher.cancel(watch_id at 1)")
"""Parameters that keep their names of petcd 0.4.0."""
