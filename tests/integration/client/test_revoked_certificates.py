"""A certificate loses its open connections when the member's CRL lists it."""

from contextlib import closing
from http.client import HTTPSConnection, IncompleteRead

import pytest

import petcd
from testkit.ports import free_ports
from tests.support.tls.certificates import Authority, trusting


def test_only_the_connection_of_a_revoked_certificate_is_closed(tmp_path):
    ca, (port, peer) = Authority(tmp_path), free_ports(2)
    own, kept, stolen = map(ca.sign, ("member", "kept", "stolen"))

    def connect(pair):
        context = trusting(ca.ca)
        context.load_cert_chain(pair.cert, pair.key)
        return closing(HTTPSConnection("127.0.0.1", port, context=context, timeout=60))

    def watch(connection):
        connection.request("GET", "/v2/keys/k?wait=true")
        return connection.getresponse()

    with (
        petcd.Server(
            data_dir=tmp_path / "data",
            listen_client_urls=f"https://127.0.0.1:{port}",
            listen_peer_urls=f"http://127.0.0.1:{peer}",
            cert_file=own.cert,
            key_file=own.key,
            trusted_ca_file=ca.ca,
            client_crl_file=ca.revoke(),
        ),
        connect(kept) as staying,
        connect(stolen) as ending,
        connect(kept) as writer,
    ):
        served, revoked = watch(staying), watch(ending)
        ca.revoke(stolen)
        with pytest.raises((IncompleteRead, ConnectionError)):
            revoked.read()
        writer.request("PUT", "/v2/keys/k?value=new")
        assert b"new" in served.read()
