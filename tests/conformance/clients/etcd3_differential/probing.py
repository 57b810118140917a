"""Turns results and exceptions into plain data, and has the functions that the calls can use."""

import contextlib
import copy
import hashlib
import http.client
import inspect
import io
import json
import logging
import os
import pickle
import queue
import sys
import threading
import time
from collections.abc import Iterator, MutableSequence
from importlib import import_module
from typing import NamedTuple

import etcd3
import grpc
from proxying import ESTABLISHED, Proxy


class Setup(NamedTuple):
    seed: int
    scale: int  # multiplies the number of random calls
    port: int
    tls_port: int  # the same server, which requires a client certificate for the name "etcd.test"
    closed_port: int
    silent_port: int  # accepts connections, and never responds
    ca: str
    cert: str
    key: str


SETUP = Setup(**json.loads(sys.argv[1]))
IS_ORIGINAL = etcd3.__name__ == "etcd3"
WAIT_S = 30
LEASE = 7  # lives longer than the test
SENTINEL = "!sentinel"  # sorts before every watched range
logging.disable()


def connect(**options):
    return etcd3.client(**{"host": "127.0.0.1", "port": SETUP.port, "timeout": WAIT_S, **options})


class Store:
    """Reads and administers the server through its JSON gateway, without either library."""

    def __init__(self):
        self._connection = http.client.HTTPConnection("127.0.0.1", SETUP.port, timeout=WAIT_S)

    def post(self, path, **body):
        self._connection.request("POST", f"/v3/{path}", json.dumps(body))
        response = json.load(self._connection.getresponse())
        assert "header" in response, response
        return response

    def read(self):
        """Returns the revision, and a digest of all keys with their metadata.

        The read is linearizable, so it also waits until Raft counts a membership change as applied.
        etcd can respond to a change before that, and would then silently drop the next change.
        """
        found = self.post("kv/range", key="AA==", range_end="AA==")
        return found["header"]["revision"], digest(json.dumps(found.get("kvs")).encode())


def digest(data):
    return hashlib.sha256(data).hexdigest()[:12]


def outcome(call):
    """Describes the result or exception of a call. A mistake in `describe` is not an outcome."""
    try:
        result = call()
        items = list(result) if isinstance(result, Iterator) else None
    except Exception as error:
        return describe(error)
    if items is None:
        return describe(result)
    return {"generator": inspect.isgenerator(result), "items": describe(items)}


def describe(value):
    """Returns what a program can observe of a value. Iterators are consumed."""
    if isinstance(value, Exception):
        return describe_error(value)
    if isinstance(value, etcd3.events.Event):
        return describe_event(value)
    if hasattr(value, "SerializeToString"):
        return describe_message(value)
    if isinstance(value, tuple):
        return {"tuple": [describe(each) for each in value]}
    if isinstance(value, MutableSequence):
        return [describe(each) for each in value]
    if isinstance(value, Iterator):
        return outcome(lambda: value)
    if isinstance(value, etcd3.Etcd3Client):
        return "client"
    if "etcd3." in type(value).__module__:
        public = {k: describe(v) for k, v in vars(value).items() if not k.startswith("_")}
        return {type(value).__name__: public}
    if isinstance(value, dict):  # already an outcome
        return value
    text = repr(value).replace("petcd.compat.", "")
    return text if len(text) < 400 else digest(text.encode())


def describe_error(error):
    if isinstance(error, ValueError | TypeError | IndexError | AttributeError | OSError):
        builtins = [each for each in type(error).__mro__ if each.__module__ == "builtins"]
        return f"raises {builtins[0].__name__}"
    if isinstance(error, grpc.RpcError):
        code = next(each for each in grpc.StatusCode if error.code() == each)
        return f"raises {code.name}: {error.details()}"
    return f"raises {type(error).__name__}{getattr(error, 'compacted_revision', '')}"


def field_names(message):
    numbered = {name for name in dir(type(message)) if name.endswith("_FIELD_NUMBER")}
    spelled = {"id": "ID", "ttl": "TTL", "grantedttl": "grantedTTL"}
    lower = (name.removesuffix("_FIELD_NUMBER").lower() for name in sorted(numbered))
    return [spelled.get(name, name) for name in lower]


def fields(value):
    """Reads every field, including the fields of absent sub-messages."""
    if isinstance(value, MutableSequence):
        return [fields(each) for each in value]
    if not hasattr(value, "SerializeToString"):
        return describe(value)
    return {name: fields(getattr(value, name)) for name in field_names(value)}


def describe_message(message):
    kind, data = type(message), message.SerializeToString()
    if kind.__name__ == "ResponseHeader":  # Every result has one, so keep its description short.
        return fields(message)
    names = [*field_names(message), "response", "target_union", "unknown"]
    return {
        "type": kind.__name__,
        "fields": fields(message),  # Reading the fields must not change what follows.
        "HasField": [outcome(lambda name=name: message.HasField(name)) for name in names],
        "WhichOneof": [outcome(lambda name=name: message.WhichOneof(name)) for name in names[-4:]],
        "ListFields": [(field.name, field.number) for field, _ in message.ListFields()],
        "text": [describe(str(message)), repr(message) == str(message)],
        "bytes": [digest(data), message.ByteSize(), message.SerializeToString() == data],
        "equals": [message == each for each in (kind.FromString(data), kind(), None, data)],
        "copies": [copy.deepcopy(message) == message, copy.copy(message) != message],
        "other": [bool(message), outcome(lambda: hash(message)), outcome(lambda: len(message))],
        "unknown": outcome(lambda: message.unknown),
    }


def describe_event(event):
    names = ["key", "value", "version", "create_revision", "mod_revision", "lease", "unknown"]
    names += [f"prev_{name}" for name in names]
    return {
        type(event).__name__: [outcome(lambda n=name: getattr(event, n)) for name in names],
        "str": describe(str(event)),
        "message": outcome(lambda: (str(event._event), event._event.HasField("prev_kv"))),
    }


class Functions:
    """Each public method is a function that the calls can use."""

    def __init__(self, etcd):
        self._etcd = etcd
        self._store = Store()

    def revision(self):
        return int(self._store.read()[0])

    def reset(self):
        """Leaves a few keys, whose history starts at the returned revision."""
        etcd = self._etcd
        if etcd.get_lease_info(LEASE).TTL < 0:
            etcd.lease(100_000, LEASE)
        etcd.transaction([], [etcd.transactions.delete("\0", "\0")], [])
        first = self.revision() + 1
        for key, value in (("a/2", "x"), ("a", "1"), ("a/1", "y"), ("b", ""), ("a", "2")):
            etcd.put(key, value, lease=LEASE if key == "b" else None)
        return first

    def change(self):
        etcd, tx = self._etcd, self._etcd.transactions
        etcd.put("a", "1")
        etcd.transaction([], [tx.put("a/1", "2", lease=LEASE), tx.put("a/2", "")], [])
        etcd.put("a", "3")
        etcd.delete_prefix("a")
        etcd.put("b", "4")

    def _mark(self):
        return self._etcd.put(SENTINEL, "1").header.revision

    def _settle(self, start):
        """Waits until the client's other watches have received all events up to a `_mark`."""
        etcd, seen = self._etcd, queue.Queue()
        # This watch starts in the past, so it catches up no earlier than the other watches.
        number = etcd.add_watch_callback(SENTINEL, seen.put, start_revision=start)
        seen.get(timeout=WAIT_S)
        etcd.delete(SENTINEL)
        seen.get(timeout=WAIT_S)
        etcd.cancel_watch(number)

    def watched(self, *starts):
        """Returns the responses of watches to `change`. Each start takes a callback."""
        received = [[] for _ in starts]
        self.reset()
        mark = self._mark()
        numbers = [start(each.append) for start, each in zip(starts, received, strict=True)]
        self._settle(mark)
        self.change()
        self._settle(self._mark())
        for number in numbers:
            self._etcd.cancel_watch(number)
        return received

    def iterated(self, *starts):
        """Returns the first item of each watch, and the items that follow its cancellation."""
        self.reset()
        watches = [start() for start in starts]
        self.change()
        seen = []
        for iterator, cancel in watches:
            first = outcome(lambda iterator=iterator: next(iterator))
            seen.append((first, cancel(), list(iterator), cancel()))
        return seen

    def in_order(self, keys, behaviors):
        """Writes `keys`, and returns what the callbacks of the keys saw, in their order."""
        etcd, seen, numbers, threads, running = self._etcd, [], {}, set(), []
        gate = threading.Event()

        def callback(key, response):
            gate.wait(WAIT_S)
            running.append(key)
            threads.add(threading.current_thread())
            time.sleep(0.02 if behaviors[key] == "blocks" else 0)
            seen.append((key, [event.value for event in response.events], len(running)))
            running.pop()
            if behaviors[key] == "raises":
                raise RuntimeError("on purpose")
            if behaviors[key] == "calls":
                seen.append(etcd.get(key)[0])
            if behaviors[key].startswith("cancels "):
                etcd.cancel_watch(numbers[behaviors[key].split()[1]])

        for key in behaviors:
            numbers[key] = etcd.add_watch_callback(key, lambda r, key=key: callback(key, r))
        for value, key in enumerate(keys):
            etcd.put(key, str(value))
        gate.set()
        self._settle(self._mark())
        for number in numbers.values():
            etcd.cancel_watch(number)
        return seen, [(each.daemon, each is threading.main_thread()) for each in threads]

    def progress(self, start):
        """Returns whether a watch, whose start takes a callback, reports progress."""
        seen, clock = [], queue.Queue()
        numbers = [start(seen.append)]
        numbers.append(self._etcd.add_watch_callback("quiet", clock.put, progress_notify=True))
        for _ in range(2):
            clock.get(timeout=WAIT_S)
        for number in numbers:
            self._etcd.cancel_watch(number)
        return seen[:1]

    def granted(self, lease):
        """Describes and revokes a lease, whose ID may be random."""
        seen = lease.id if lease.id in (1, -1, 8, 2**63 - 1) else bool(lease.id), lease.ttl
        return seen, outcome(lease.revoke) if lease.ttl > 1000 else None

    def timeless(self, info):
        info.TTL = min(info.TTL, 1)
        info.keys.sort()
        return info

    def locked(self, lock, **options):
        rival = self._etcd.lock(lock.name)
        seen = [lock.name, lock.key, lock.ttl, lock.lease, len(lock.uuid), lock.is_acquired()]
        seen += [outcome(lock.refresh), lock.release(), lock.acquire(**options), lock.is_acquired()]
        value, metadata = self._etcd.get(lock.key)
        seen += [value == lock.uuid, metadata.lease_id == lock.lease.id, lock.lease.ttl]
        seen += [[each.TTL for each in lock.refresh()], rival.acquire(0), rival.acquire(0.05)]
        seen += [rival.lease, rival.release(), lock.__exit__(None, None, None), lock.release()]
        with rival as entered:
            seen += [entered is rival, rival.is_acquired()]
        return [*seen, rival.is_acquired()]

    def handed_over(self):
        holder, waiter = self._etcd.lock("handed"), self._etcd.lock("handed")
        holder.acquire()
        threading.Timer(0.3, holder.release).start()
        return waiter.acquire(timeout=WAIT_S), waiter.release()

    def snapshot(self, save, pause_s=0, later_pause_s=0):
        class SlowFile(io.BytesIO):
            def write(self, data):
                time.sleep(later_pause_s if self.tell() else pause_s)
                return super().write(data)

        file = SlowFile()
        result = save(file)
        data = file.getvalue()
        return result, hashlib.sha256(data[:-32]).digest() == data[-32:]

    def outlasts_timeout(self, timeout_s):
        """Returns whether a snapshot succeeds if saving it takes longer than the timeout."""
        began = time.monotonic()
        with connect(timeout=timeout_s) as client:
            try:
                # The later pauses keep buffered chunks from overtaking a late timer of grpcio.
                return self.snapshot(client.snapshot, timeout_s + 0.1, self.seconds(0.05, 0))[1]
            except etcd3.Etcd3Exception, grpc.RpcError:
                # grpcio and etcd both enforce the deadline, and each causes a different error.
                if time.monotonic() - began < timeout_s:
                    raise
                return False

    def seconds(self, original=WAIT_S, drop_in=WAIT_S):
        """Returns a time that is short only for the library that must wait for all of it."""
        return original if IS_ORIGINAL else drop_in

    def proxied(self, options, *, response=ESTABLISHED, environment=(), **arguments):
        """Returns the outcome of a read and a watch, and the requests that a proxy received.

        PROXY stands for the proxy's address in `options` and `environment`, and also for its port.
        """
        proxy = Proxy(response)

        def filled(value):
            return value.replace("PROXY", proxy.address)

        def use(client):
            events, _ = client.get("a") and client.watch("a")
            client.put("a", "2")
            return next(events).value

        if arguments.get("port") == "PROXY":
            arguments["port"] = proxy.port
        pairs = [(f"grpc.{name}", filled(value)) for name, value in options.items()]
        os.environ.update({name: filled(environment[name]) for name in environment})
        try:
            return self.using(connect(grpc_options=pairs, **arguments), use), sorted(proxy.requests)
        finally:
            for name in environment:
                del os.environ[name]

    def closed_while_dialing(self):
        """Returns whether `close` ends a request that waits for a silent proxy."""
        proxy = Proxy(None)
        client = connect(grpc_options=[("grpc.http_proxy", f"http://{proxy.address}")])
        threading.Thread(target=lambda: (proxy.has_request.wait(WAIT_S), client.close())).start()
        return "cancelled" in repr(self.error_of(lambda: client.get("a"))).lower()

    def add_learner(self, url):
        added = self._store.post("cluster/member/add", peerURLs=[url], isLearner=True)
        return next(each for each in self._etcd.members if each.id == int(added["member"]["ID"]))

    def urls(self):
        self._store.read()
        return sorted(list(member.peer_urls) for member in self._etcd.members)

    def enable_auth(self):
        self._store.post("auth/user/add", name="root", password="secret")
        self._store.post("auth/user/grant", user="root", role="root")
        self._store.post("auth/user/add", name="ann", password="pässword")
        self._store.post("auth/enable")

    def using(self, client, call):
        """Returns the outcome of `call(client)`, and then closes the client."""
        with client as entered:
            return outcome(lambda: call(entered))

    def assigned(self, target, name, value):
        setattr(target, name, value)
        return target

    def after(self, target, call):
        """Returns the result of `call(target)`, and the target afterwards."""
        return call(target), target

    def called_back(self, client, react):
        """Returns the outcome of `react(client)` in a callback of the client."""
        results = queue.Queue()

        def callback(response):
            if not isinstance(response, Exception):
                results.put(outcome(lambda: react(client)))

        number = client.add_watch_callback("called", callback)
        self._etcd.put("called", "1")
        result = results.get(timeout=WAIT_S)
        client.cancel_watch(number)
        return result

    def error_of(self, call):
        try:
            call()
        except Exception as error:
            return error

    def caught(self, call, kind):
        with contextlib.suppress(kind):
            call()
            return False
        return True


def namespace(etcd):
    """Returns the variables of the calls."""
    functions = Functions(etcd)
    return {
        **{name: getattr(functions, name) for name in dir(functions) if name[0] != "_"},
        **SETUP._asdict(),
        "etcd": etcd,
        "tx": etcd.transactions,
        "etcd3": etcd3,
        "rpc": etcd3.etcdrpc,
        "module": import_module("etcd3.client"),
        "grpc": grpc,
        "pickle": pickle,
        "connect": connect,
        "outcome": outcome,
        "LEASE": LEASE,
    }
