"""Calls to embedded servers of both APIs, without the client that programs use."""

import json
import urllib.error
import urllib.parse
import urllib.request

from petcd.client import methods as m
from petcd.client.blocking.channel import Channel
from petcd.client.blocking.credentials import Credentials
from petcd.client.blocking.io import Io
from petcd.client.endpoint import parse_endpoint
from petcd.client.tls import ClientTls
from petcd.wire import kv, lease


class Calls:
    """A client of some endpoints."""

    def __init__(self, *endpoints: str, ca: str = "", user: str = "", password: str = "") -> None:
        self.channel = Channel(
            endpoints=[parse_endpoint(text) for text in endpoints],
            credentials=Credentials(user=user, password=password) if user else None,
            io=Io(tls=ClientTls("h2", ca_file=ca) if ca else None),
        )
        self.channel.log_in()

    def call(self, path, request, answer, timeout_s=10.0):
        return answer.decode(self.channel.unary(path, request.encode(), timeout_s))

    def put(self, key, value=b"x", timeout_s=10.0, **more):
        request = kv.PutRequest(key=key, value=value, **more)
        return self.call(m.PUT, request, kv.PutResponse, timeout_s).header.revision

    def get(self, key, timeout_s=10.0, **more):
        """The value, None when there is none."""
        request = kv.RangeRequest(key=key, **more)
        found = self.call(m.RANGE, request, kv.RangeResponse, timeout_s).kvs
        return found[0].value if found else None

    def keys(self):
        request = kv.RangeRequest(key=b"\0", range_end=b"\0", keys_only=True)
        return [pair.key for pair in self.call(m.RANGE, request, kv.RangeResponse).kvs]

    def grant(self, ttl_s):
        request = lease.LeaseGrantRequest(TTL=ttl_s)
        return self.call(m.LEASE_GRANT, request, lease.LeaseGrantResponse).ID

    def leases(self):
        request = lease.LeaseLeasesRequest()
        return [
            each.ID for each in self.call(m.LEASE_LEASES, request, lease.LeaseLeasesResponse).leases
        ]


def v2(server, path, **form):
    """(status, JSON) of a GET, or a PUT with a form, on the v2 API."""
    data = urllib.parse.urlencode(form).encode() if form else None
    request = urllib.request.Request(f"{server.endpoint}/v2/keys{path}", data)
    request.method = "PUT" if form else "GET"
    try:
        with urllib.request.urlopen(request, timeout=10) as answer:
            return answer.status, json.load(answer)
    except urllib.error.HTTPError as error:
        with error:
            return error.code, json.load(error)
