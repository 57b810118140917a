"""What a member with default flags serves to HTTP clients, and what it does not."""

from base64 import b64encode
from contextlib import closing

import pytest

import petcd
from petcd.server.config.etcd_access import reject_wider_access
from petcd.server.config.flag_texts import ConfigError
from petcd.server.config.sources import read_settings
from testkit.ports import free_ports
from tests.support.protocols.http_calls import HttpCalls
from tests.support.tls.certificates import Authority

USERS = {"root": "secret", "ann": "secret"}
ROOT, ANN = ("Basic " + b64encode(f"{name}:secret".encode()).decode() for name in USERS)
CLUSTER = ("/v2/members", "/v2/members/leader", "/v2/machines", "/v2/stats/self", "/v2/stats/store")
READS = ("/v2/keys/k", "/v2/keys/?recursive=true", "/v2/keys/k?wait=true&waitIndex=2")


def calls(server: petcd.Server) -> closing[HttpCalls]:
    return closing(HttpCalls("127.0.0.1", server.port))


@pytest.mark.parametrize(("flags", "status"), [({}, 401), ({"v2_guest_access": True}, 200)])
def test_anonymous_v2_clients_need_guest_access_after_the_v2_auth_enable(flags, status):
    with petcd.Server(**flags) as server, calls(server) as http:
        http("PUT", "/v3/keys//k", b"hidden")
        http("PUT", "/v2/auth/users/root", b'{"user":"root","password":"secret"}')
        assert http("PUT", "/v2/auth/enable").status == 200
        assert {http("GET", target).status for target in (*READS, *CLUSTER)} == {status}
        assert http("PUT", "/v2/keys/k?value=changed").status == status
        has_guest = http("GET", "/v2/auth/roles/guest", Authorization=ROOT).status == 200
        assert has_guest == bool(flags)


def test_a_role_named_guest_applies_only_to_its_users():
    with petcd.Server(users=USERS) as server, server.client() as root, calls(server) as http:
        root.put("/k", "hidden")
        assert {http("GET", target, Authorization=ANN).status for target in CLUSTER} == {200}
        root.roles.add("guest")
        root.roles.grant("guest", "readwrite", prefix="/")
        root.users.grant("ann", "guest")
        assert {http("GET", target).status for target in (*READS, *CLUSTER)} == {401}
        assert http("DELETE", "/v2/keys/k").status == 401
        assert {http("GET", target, Authorization=ANN).status for target in READS} == {200}


def test_disabling_the_gateway_leaves_no_http_route_to_the_keys():
    with petcd.Server(enable_grpc_gateway=False) as server, calls(server) as http:
        with server.client() as client:
            client.put("/k", "hidden")
        targets = (*READS, *CLUSTER, "/v3/keys//k", "/console/", "/console/api/children")
        assert {http(m, target).status for target in targets for m in ("GET", "POST")} == {404}
    with petcd.Server(enable_grpc_gateway=False, enable_v2=True) as server, calls(server) as http:
        assert http("GET", "/v2/keys/").status == 200


@pytest.mark.parametrize("flags", [{}, {"cors": "*"}, {"cors": "http://page.example"}])
def test_a_web_page_of_another_origin_needs_cors(flags):
    page = {"Origin": "http://page.example"}
    with petcd.Server(**flags) as server, calls(server) as http:
        for target, body in (("/v2/keys/k?value=v", b""), ("/v3/kv/range", b'{"key":"YQ=="}')):
            assert (http("POST", target, body, **page).status == 403) == (not flags)
            assert http("POST", target, body).status in (200, 201)
        allowed = http("GET", "/v2/keys/", **page).headers.get("access-control-allow-origin")
        assert allowed == flags.get("cors")


def test_v2_accepts_no_password_if_password_logins_are_disabled():
    with petcd.Server(auth_token="") as server, calls(server) as http:
        http("PUT", "/v2/auth/users/root", b'{"user":"root","password":"secret"}')
        assert http("PUT", "/v2/auth/enable").status == 200
        assert http("GET", "/v2/keys/", Authorization=ROOT).status == 401


def test_a_plain_metrics_port_shows_no_names_if_clients_need_a_certificate(tmp_path):
    ca = Authority(tmp_path)
    own, (client, peer, metrics) = ca.sign("member"), free_ports(3)
    with (
        petcd.Server(
            data_dir=tmp_path / "data",
            listen_client_urls=f"https://127.0.0.1:{client}",
            listen_peer_urls=f"http://127.0.0.1:{peer}",
            listen_metrics_urls=f"http://127.0.0.1:{metrics}",
            cert_file=own.cert,
            key_file=own.key,
            trusted_ca_file=ca.ca,
        ),
        closing(HttpCalls("127.0.0.1", metrics)) as http,
    ):
        assert {http("GET", target).status for target in ("/members", "/petcd/state?facts")} == {
            404
        }
        assert {http("GET", target).status for target in ("/metrics", "/petcd/state")} == {200}


def test_a_configuration_file_of_etcd_3_4_must_choose_the_gateway(tmp_path):
    def check(text, version):
        (path := tmp_path / "etcd.yaml").write_text(text)
        reject_wider_access(read_settings([f"--config-file={path}"], {})[0], version)

    with pytest.raises(ConfigError, match="set enable-grpc-gateway to false or true"):
        check("name: a", (3, 4))
    check("enable-grpc-gateway: true", (3, 4))
    check("name: a", (3, 5))
