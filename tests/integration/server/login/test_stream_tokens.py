"""An open stream keeps its simple token valid, and a stream that has ended does not."""

import grpc
import pytest

import petcd
from petcd.wire.auth import AuthenticateRequest, AuthenticateResponse
from petcd.wire.election import LeaderRequest, LeaderResponse
from petcd.wire.lease import LeaseKeepAliveRequest, LeaseKeepAliveResponse
from petcd.wire.watch import WatchCreateRequest, WatchRequest, WatchResponse
from testkit.polling import wait_until
from tests.support.comparison.peers import Stream

CREATE = WatchRequest(create_request=WatchCreateRequest(key=b"k"))
WATCH = ("/etcdserverpb.Watch/Watch", CREATE, WatchResponse)
RENEW = ("/etcdserverpb.Lease/LeaseKeepAlive", LeaseKeepAliveRequest(ID=1), LeaseKeepAliveResponse)
OBSERVE = ("/v3electionpb.Election/Observe", LeaderRequest(name=b"e"), LeaderResponse)


@pytest.fixture(scope="module")
def server():
    with petcd.Server(users={"root": "secret"}) as server, server.client() as client:
        client.put("e/1", "leader")
        yield server


@pytest.mark.parametrize(
    ("method", "end"),
    [(WATCH, "cancel"), (RENEW, "cancel"), (RENEW, "half_close"), (OBSERVE, "cancel")],
)
def test_a_token_expires_only_after_its_stream_has_ended(server, method, end):
    def survives_an_hour():
        server.clock.advance(3600)
        status = channel.unary_unary("/etcdserverpb.Maintenance/Status")
        return status.future(b"", 60, metadata).code() != grpc.StatusCode.UNAUTHENTICATED

    path, request, response = method
    address = server.endpoints[0].removeprefix("http://")
    with grpc.insecure_channel(address, [("grpc.enable_http_proxy", 0)]) as channel:
        login = AuthenticateRequest(name="root", password="secret").encode()
        reply = channel.unary_unary("/etcdserverpb.Auth/Authenticate")(login)
        metadata = [("token", AuthenticateResponse.decode(reply).token)]
        stream = Stream(channel, path, response, metadata=metadata)
        stream.send(request)
        next(iter(stream))
        assert survives_an_hour()
        getattr(stream, end)()
        wait_until(lambda: not survives_an_hour())
