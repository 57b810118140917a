"""Loads the JWT keys once at startup, and reports any problem as a one-line ConfigError.

* The RS*, PS*, ES* and EdDSA signing methods take a private key, a public key (or a certificate),
  or a matching pair.
* The HS* methods read a shared secret from the private key file. As in etcd, the secret is the
  whole file, including any trailing newline.
"""

import warnings
from dataclasses import dataclass
from typing import Any, Final

import jwt
from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization as pem

from petcd.server.config.auth_token import JwtConfig
from petcd.server.config.flag_texts import ConfigError
from petcd.server.config.password_sources import shown_path

_KEY_ERRORS: Final = (jwt.PyJWTError, ValueError, TypeError, UnsupportedAlgorithm, AttributeError)
_PUBLIC: Final = pem.Encoding.DER, pem.PublicFormat.SubjectPublicKeyInfo


@dataclass(frozen=True, slots=True)
class JwtKeys:
    """A JWT signing method and its keys, as the key objects that PyJWT accepts.

    Without the private key (`private`), tokens can be verified but not signed.
    """

    method: str
    private: Any
    public: Any


def read_keys(config: JwtConfig) -> JwtKeys:
    """Load and validate the keys that --auth-token names. Raises ConfigError."""
    private_file, public_file = config.private_key_file, config.public_key_file
    if config.sign_method.startswith("HS"):
        if not private_file:
            raise ConfigError("--auth-token: this sign-method requires a secret; set priv-key=FILE")
        secret = _read(private_file)
        return _validated(JwtKeys(config.sign_method, secret, secret), private_file)
    if not private_file and not public_file:
        raise ConfigError("--auth-token: no key; set priv-key=FILE, or pub-key=FILE to only verify")
    private = _load_private(private_file) if private_file else None
    own = None if private is None else private.public_key()
    public = _load_public(public_file) if public_file else own
    if own is not None and _der(own) != _der(public):
        raise ConfigError(f"--auth-token: {private_file} and {public_file} are not a key pair")
    return _validated(JwtKeys(config.sign_method, private, public), private_file or public_file)


def _read(path: str) -> bytes:
    try:
        with open(path, "rb") as file:
            return file.read()
    except OSError as error:
        why = (error.strerror or str(error)).lower()
        raise ConfigError(f"--auth-token: open {shown_path(path)}: {why}") from None


def _load_private(path: str) -> Any:
    data = _read(path)
    try:
        return pem.load_pem_private_key(data, None)
    except _KEY_ERRORS as error:
        why = "the key is encrypted" if isinstance(error, TypeError) else "not a PEM private key"
        raise ConfigError(f"--auth-token: cannot read a private key from {path}: {why}") from None


def _load_public(path: str) -> Any:
    data = _read(path)
    try:
        if b"-----BEGIN CERTIFICATE" in data:
            return x509.load_pem_x509_certificate(data).public_key()
        return pem.load_pem_public_key(data)
    except _KEY_ERRORS:
        raise ConfigError(f"--auth-token: {path} contains no PEM public key") from None


def _der(public: Any) -> bytes:
    return bytes(public.public_bytes(*_PUBLIC))


def _validated(keys: JwtKeys, path: str) -> JwtKeys:
    """Return the keys as PyJWT expects them. Raises ConfigError unless they fit the method.

    Short keys are accepted, as in etcd, so PyJWT's warning about them is silenced.
    """
    warnings.filterwarnings("ignore", message=r"The \w+ key is \d+ \w+ long")
    jws = jwt.PyJWS(algorithms=[keys.method])
    try:
        private, public = _bound(keys.private, keys.method), _bound(keys.public, keys.method)
        if private is not None:
            jws.encode(b"{}", private, keys.method)
        else:
            jws.get_algorithm_by_name(keys.method).prepare_key(keys.public)
    except _KEY_ERRORS:
        raise ConfigError(
            f"--auth-token: the key in {path} cannot be used with sign-method {keys.method}"
        ) from None
    return JwtKeys(keys.method, private, public)


def _bound(key: Any, method: str) -> Any:
    """Bind a key to its signing method. As in etcd, a shared secret may look like a PEM key."""
    if isinstance(key, bytes):
        return jwt.Key.from_secret(key, method)
    return None if key is None else jwt.Key.load(key, method)
