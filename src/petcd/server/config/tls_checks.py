"""Validates combinations of TLS flags. Peer flags are the client flags prefixed with `peer-`."""

from petcd.server.config.flag_texts import ConfigError, HarmlessNote, Settings
from petcd.server.config.flag_values import is_secure
from petcd.transport.tls.cipher_suites import warnings_about

YEARS_MAX = 1000
"""The maximum --self-signed-cert-validity. X.509 cannot express dates after the year 9999."""
_OTHER_LISTEN_FLAGS = ("listen-client-http-urls", "listen-metrics-urls")
_SERVING = ("cert-file", "client-cert-auth", "auto-tls", "key-file", "trusted-ca-file")
# The listen flags and the TLS flags of the client side and of the peer side.
_ROLES = {
    "": (
        ("listen-client-urls", "listen-client-http-urls"),
        (*_SERVING, "client-crl-file", "client-cert-allowed-hostname"),
    ),
    "peer-": (
        ("listen-peer-urls",),
        tuple(
            f"peer-{name}"
            for name in (*_SERVING, "crl-file", "cert-allowed-cn", "cert-allowed-hostname")
        ),
    ),
}
_DISCOVERY_TLS = ("discovery-cacert", "discovery-cert")
_NEED_A_CA = (
    "peer-trusted-ca-file",
    "peer-client-cert-auth",
    "peer-cert-allowed-cn",
    "peer-cert-allowed-hostname",
)


def makes_certificates(settings: Settings, role: str) -> bool:
    """Whether the member generates a self-signed certificate for its client or peer connections.

    `role` is the prefix of the TLS flags to check: "" for clients, or "peer-" for peers.
    """
    given = settings.text(f"{role}cert-file") or settings.text(f"{role}key-file")
    return bool(settings.value(f"{role}auto-tls")) and not given


def notes_on_tls(settings: Settings) -> list[str]:
    """Return warnings about TLS settings that have no effect.

    They cover ignored cipher suites, URLs that are plaintext despite TLS flags, and flags that
    other flags override.
    """
    notes = warnings_about(settings.value("cipher-suites"))
    for role, (listen_flags, tls_flags) in _ROLES.items():
        given = [name for name in tls_flags if settings.value(name)]
        notes += [
            f"{url} is served without TLS, though --{given[0]} is given"
            for listen in listen_flags
            for url in settings.value(listen)
            if given and not is_secure(url)
        ]
        notes += _notes_without_ca(settings, role)
        if settings.value(f"{role}auto-tls") and not makes_certificates(settings, role):
            notes.append(
                HarmlessNote(f"--{role}auto-tls has no effect: --{role}cert-file is given")
            )
    given = [name for name in _DISCOVERY_TLS if settings.text(name)]
    notes += [
        f"{url} is reached without TLS, though --{given[0]} is given"
        for url in settings.value("discovery-endpoints")
        if given and url.startswith("http://")
    ]
    return notes


def _notes_without_ca(settings: Settings, role: str) -> list[str]:
    ca, auth = f"{role}trusted-ca-file", f"{role}client-cert-auth"
    crl = "peer-crl-file" if role else "client-crl-file"
    if settings.text(ca):
        return []
    if settings.value(auth):
        return [f"--{auth} without --{ca} accepts certificates from every CA of the system"]
    return [f"--{crl} keeps no caller out without --{ca}"] if settings.text(crl) else []


def check_tls(settings: Settings) -> None:
    """Raise ConfigError if a TLS listen URL has no certificate, or if TLS flags are invalid.

    For example, flags that verify peers against a CA cannot be used with --peer-auto-tls.
    """
    for name in ("listen-peer-urls", "listen-client-urls", *_OTHER_LISTEN_FLAGS):
        for url in filter(is_secure, settings.value(name)):
            _check_url(settings, name, url)
    if settings.text("peer-cert-allowed-cn") and settings.text("peer-cert-allowed-hostname"):
        raise ConfigError(
            "--peer-cert-allowed-cn and --peer-cert-allowed-hostname are mutually exclusive"
        )
    if makes_certificates(settings, "peer-"):
        for name in filter(settings.value, _NEED_A_CA):
            raise ConfigError(
                f"--{name} cannot be used with --peer-auto-tls, whose certificates are "
                "self-signed: set --peer-cert-file and --peer-key-file"
            )
    years = settings.value("self-signed-cert-validity")
    automatic = makes_certificates(settings, "") or makes_certificates(settings, "peer-")
    if automatic and not 0 < years <= YEARS_MAX:
        raise ConfigError(f"--self-signed-cert-validity must be from 1 to {YEARS_MAX} years")


def _check_url(settings: Settings, name: str, url: str) -> None:
    who = name.split("-")[1]  # peer, client or metrics
    role = "peer-" if who == "peer" else ""
    pair = settings.text(f"{role}cert-file") and settings.text(f"{role}key-file")
    if not pair and not makes_certificates(settings, role):
        raise ConfigError(
            f"TLS key/cert (--{role}cert-file, --{role}key-file) must be provided for {who} url "
            f"{url} with HTTPS scheme"
        )
