"""TLS settings for a listener or a client. Names and meanings follow etcd's flags."""

import ssl

from petcd.base.frozen import Frozen

VERSIONS = {"TLS1.2": ssl.TLSVersion.TLSv1_2, "TLS1.3": ssl.TLSVersion.TLSv1_3}
PROTOCOLS = ["h2", "http/1.1"]
"""ALPN protocols, in order of preference."""


class TlsError(Exception):
    """A TLS file or setting is unusable. The message is one line and names the file or value."""


class TlsSettings(Frozen, kw_only=True):
    """Settings for the client port, the peer port or a client. An empty value means "not set"."""

    cert_file: str = ""
    key_file: str = ""
    trusted_ca_file: str = ""
    client_cert_auth: bool = False
    crl_file: str = ""
    min_version: str = "TLS1.2"
    max_version: str = ""
    cipher_suites: tuple[str, ...] = ()
    allowed_cns: tuple[str, ...] = ()
    allowed_hostnames: tuple[str, ...] = ()
    check_source: bool = False
    """Whether a client's certificate must be valid for the client's source address."""

    def files(self) -> list[str]:
        """The paths of all configured files."""
        named = (self.cert_file, self.key_file, self.trusted_ca_file, self.crl_file)
        return [path for path in named if path]

    def requires_client_certificate(self) -> bool:
        """Whether a server with these settings requires client certificates. As in etcd, setting
        `trusted_ca_file` makes them required even if `client_cert_auth` is false."""
        return self.client_cert_auth or bool(self.trusted_ca_file)

    def versions(self) -> tuple[ssl.TLSVersion, ssl.TLSVersion]:
        """The lowest and the highest TLS version. Raises TlsError for an unknown name."""
        return _version(self.min_version or "TLS1.2"), _version(self.max_version or "TLS1.3")


def _version(name: str) -> ssl.TLSVersion:
    if name not in VERSIONS:
        raise TlsError(f'unexpected TLS version "{name}": must be one of {", ".join(VERSIONS)}')
    return VERSIONS[name]
