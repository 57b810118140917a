"""Certificates that a member makes for itself."""

import os
import ssl
from pathlib import Path

import pytest
from cryptography import x509

from petcd.server.config.flag_texts import ConfigError
from petcd.server.config.settings import ServerConfig, load_config
from petcd.server.process.certificates import peer_tls_for, tls_for
from petcd.server.process.self_signed import alternative_names, self_signed
from tests.support.tls.certificates import Authority


class Lines:
    """A logger that must not be called."""

    def error(self, message: str, **fields: object) -> None:
        raise AssertionError(message)


def config_for(folder: Path, *flags: str) -> ServerConfig:
    return load_config(["--data-dir", str(folder), *flags], {})


def test_a_pair_is_made_once_and_again_when_it_has_expired(tmp_path: Path) -> None:
    folder = tmp_path / "data" / "fixtures" / "peer"
    cert, key = self_signed(str(folder), ["127.0.0.1", "db.example"], 1)
    first = Path(cert).read_bytes()
    assert sorted(os.listdir(folder)) == ["cert.pem", "key.pem"]
    assert os.stat(key).st_mode & 0o777 == 0o600
    assert self_signed(str(folder), ["127.0.0.1"], 1) == (cert, key)
    assert Path(cert).read_bytes() == first
    old = Authority(tmp_path).sign("old", days=(-2, -1))
    os.replace(old.cert, cert)
    os.replace(old.key, key)
    self_signed(str(folder), ["127.0.0.1"], 1)
    renewed = x509.load_pem_x509_certificate(Path(cert).read_bytes())
    days = (renewed.not_valid_after_utc - renewed.not_valid_before_utc).days
    assert days == 365 and renewed.serial_number != old.x509.serial_number
    ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER).load_cert_chain(cert, key)


def test_half_a_pair_is_replaced_as_a_whole(tmp_path: Path) -> None:
    cert, key = self_signed(str(tmp_path), ["localhost"], 1)
    os.unlink(cert)
    self_signed(str(tmp_path), ["localhost"], 1)
    ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER).load_cert_chain(cert, key)


def test_each_role_makes_its_own_and_only_when_a_url_asks_for_it(tmp_path: Path) -> None:
    plain = config_for(tmp_path / "a", "--auto-tls", "--peer-auto-tls")
    assert tls_for(plain, Lines()) is None and peer_tls_for(plain, Lines()).port is None
    assert not (tmp_path / "a").exists()
    secure = config_for(
        tmp_path / "b",
        *("--auto-tls", "--listen-client-urls=https://127.0.0.1:1"),
        *("--advertise-client-urls=https://db.example:1", "--peer-auto-tls"),
        "--listen-peer-urls=https://127.0.0.1:2",
    )
    tls_for(secure, Lines())
    dialing = peer_tls_for(secure, Lines()).dialing
    assert dialing.context().verifier is None
    made = [path.relative_to(tmp_path / "b") for path in (tmp_path / "b").rglob("*.pem")]
    assert sorted(map(str, made)) == [
        *("fixtures/client/cert.pem", "fixtures/client/key.pem"),
        *("fixtures/peer/cert.pem", "fixtures/peer/key.pem"),
    ]


def test_a_folder_that_cannot_be_made_is_named(tmp_path: Path) -> None:
    (tmp_path / "fixtures").write_text("")
    flags = ("--peer-auto-tls", "--listen-peer-urls=https://127.0.0.1:2")
    with pytest.raises(ConfigError, match=r"cannot create a certificate in .*fixtures/peer: "):
        peer_tls_for(config_for(tmp_path, *flags), Lines())


@pytest.mark.parametrize(
    ("flags", "text"),
    [
        (["--peer-client-cert-auth"], "--peer-client-cert-auth cannot be used with"),
        (["--peer-trusted-ca-file=ca.pem"], "--peer-trusted-ca-file cannot be used with"),
        (["--self-signed-cert-validity=0"], "must be from 1 to 1000 years"),
        (["--self-signed-cert-validity=9000"], "must be from 1 to 1000 years"),
    ],
)
def test_flags_that_conflict_with_auto_tls_are_rejected(
    tmp_path: Path, flags: list[str], text: str
) -> None:
    with pytest.raises(ConfigError, match=text):
        config_for(tmp_path, "--peer-auto-tls", *flags)
    config_for(tmp_path, "--peer-auto-tls", "--peer-cert-file=a", "--peer-key-file=b", *flags)


def test_an_ipv4_mapped_address_is_issued_as_ipv4() -> None:
    """Go 1.27 cannot parse a certificate with such an address."""
    assert [str(name.value) for name in alternative_names(["::ffff:10.0.0.1", "fd00::1"])] == [
        "10.0.0.1",
        "fd00::1",
    ]
