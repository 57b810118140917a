"""Translates the names in `--cipher-suites` into an OpenSSL cipher list.

etcd accepts the name of every suite that Go implements, and two older names for ChaCha20. As in
Go, the list applies to TLS 1.2 only: the names of TLS 1.3 suites are accepted and have no effect.
"""

from collections.abc import Sequence

from petcd.transport.tls.settings import TlsError, TlsSettings

OPENSSL_NAMES = {
    "TLS_RSA_WITH_AES_128_CBC_SHA": "AES128-SHA",
    "TLS_RSA_WITH_AES_256_CBC_SHA": "AES256-SHA",
    "TLS_RSA_WITH_AES_128_CBC_SHA256": "AES128-SHA256",
    "TLS_RSA_WITH_AES_128_GCM_SHA256": "AES128-GCM-SHA256",
    "TLS_RSA_WITH_AES_256_GCM_SHA384": "AES256-GCM-SHA384",
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA": "ECDHE-ECDSA-AES128-SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA": "ECDHE-ECDSA-AES256-SHA",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA": "ECDHE-RSA-AES128-SHA",
    "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA": "ECDHE-RSA-AES256-SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256": "ECDHE-ECDSA-AES128-SHA256",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256": "ECDHE-RSA-AES128-SHA256",
    "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256": "ECDHE-ECDSA-AES128-GCM-SHA256",
    "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384": "ECDHE-ECDSA-AES256-GCM-SHA384",
    "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256": "ECDHE-RSA-AES128-GCM-SHA256",
    "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384": "ECDHE-RSA-AES256-GCM-SHA384",
    "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256": "ECDHE-RSA-CHACHA20-POLY1305",
    "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256": "ECDHE-ECDSA-CHACHA20-POLY1305",
    "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305": "ECDHE-RSA-CHACHA20-POLY1305",
    "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305": "ECDHE-ECDSA-CHACHA20-POLY1305",
}
TLS13_SUITES = ("TLS_AES_128_GCM_SHA256", "TLS_AES_256_GCM_SHA384", "TLS_CHACHA20_POLY1305_SHA256")
UNAVAILABLE = (
    "TLS_RSA_WITH_RC4_128_SHA",
    "TLS_ECDHE_ECDSA_WITH_RC4_128_SHA",
    "TLS_ECDHE_RSA_WITH_RC4_128_SHA",
    "TLS_RSA_WITH_3DES_EDE_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_3DES_EDE_CBC_SHA",
)
"""Insecure cipher suites that Go still implements, but that are not available in builds of OpenSSL.
"""

_DEFAULT = "ECDHE+AESGCM:ECDHE+CHACHA20:ECDHE+AES:!AESCCM"
"""The default cipher list. As in Go, it has only suites with forward secrecy."""
_SECURITY_LEVEL = "@SECLEVEL=1"
"""OpenSSL's security level. Level 2 would reject 1024-bit RSA keys, which Go accepts. Instead of
relying on this level, the `go_rules` module checks key sizes and signature hashes itself."""


def cipher_list(settings: TlsSettings) -> str | None:
    """OpenSSL's cipher list for TLS 1.2, or None if the settings name only TLS 1.3 suites.

    Raises TlsError for an unknown name, and if no usable suite remains.
    """
    names = settings.cipher_suites
    if not names:
        return f"{_DEFAULT}:{_SECURITY_LEVEL}"
    for name in names:
        if name not in (*OPENSSL_NAMES, *TLS13_SUITES, *UNAVAILABLE):
            raise TlsError(f'unexpected TLS cipher suite "{name}"')
    usable = [OPENSSL_NAMES[name] for name in names if name in OPENSSL_NAMES]
    if usable:
        return ":".join([*usable, _SECURITY_LEVEL])
    if settings.max_version != "TLS1.2" and any(name in TLS13_SUITES for name in names):
        return None
    raise TlsError(
        f"no usable cipher suite in {','.join(names)}: RC4 and 3DES are not supported, and TLS 1.3 "
        "suites need TLS 1.3; add a suite such as TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"
    )


def negotiation(settings: TlsSettings) -> tuple[int, int, str]:
    """The lowest TLS version, the highest version and OpenSSL's cipher list. Raises TlsError."""
    lowest, highest = settings.versions()
    ciphers = cipher_list(settings)
    if ciphers is None:  # without a TLS 1.2 suite, only TLS 1.3 can be negotiated
        return highest, highest, f"{_DEFAULT}:{_SECURITY_LEVEL}"
    return lowest, highest, ciphers


def warnings_about(names: Sequence[str]) -> list[str]:
    """One warning for each named suite that is ignored because OpenSSL lacks it."""
    return [
        f"the cipher suite {name} is ignored: RC4 and 3DES are not supported"
        for name in names
        if name in UNAVAILABLE
    ]
