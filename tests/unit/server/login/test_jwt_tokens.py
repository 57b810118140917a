"""Signed tokens: every method, keys that cannot be used, and claims of all kinds."""

import json
import os
import random
import string

import jwt
import pytest
from cryptography.hazmat.primitives import serialization as pem
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa

from petcd.core.auth import Identity
from petcd.core.auth.errors import InvalidToken, LoginFailed
from petcd.core.auth.store import Login
from petcd.server.config.auth_token import SIGN_METHODS, JwtConfig
from petcd.server.config.flag_texts import ConfigError
from petcd.server.config.settings import load_config
from petcd.server.login.jwt_keys import read_keys
from petcd.server.login.jwt_tokens import JwtProvider
from petcd.server.login.logins import signed_tokens

NOW_S = 1_800_000_000.0
CURVES = {"ES256": ec.SECP256R1(), "ES384": ec.SECP384R1(), "ES512": ec.SECP521R1()}
SECRET = b"a secret of sixty-four bytes, which is enough for all methods.\n.."


@pytest.fixture(scope="module")
def files(tmp_path_factory):
    """Key files by name: a pair for each kind of method."""
    folder = tmp_path_factory.mktemp("keys")
    made = {
        "rsa": rsa.generate_private_key(65537, 2048),
        "other": ed25519.Ed25519PrivateKey.generate(),
        "EdDSA": ed25519.Ed25519PrivateKey.generate(),
        **{method: ec.generate_private_key(curve) for method, curve in CURVES.items()},
    }
    for name, key in made.items():
        private = key.private_bytes(pem.Encoding.PEM, pem.PrivateFormat.PKCS8, pem.NoEncryption())
        public = key.public_key().public_bytes(
            pem.Encoding.PEM, pem.PublicFormat.SubjectPublicKeyInfo
        )
        (folder / name).write_bytes(private)
        (folder / f"{name}.pub").write_bytes(public)
    locked = made["rsa"].private_bytes(
        pem.Encoding.PEM, pem.PrivateFormat.PKCS8, pem.BestAvailableEncryption(b"pw")
    )
    (folder / "locked").write_bytes(locked)
    (folder / "secret").write_bytes(SECRET)
    return folder


def kind(files, method, private="", public="", wall_s=lambda: NOW_S):
    names = [str(files / name) if name else "" for name in (private, public)]
    return JwtProvider(read_keys(JwtConfig(method, *names, 300.0)), 300.0, wall_s)


def key_name(method):
    return {"R": "rsa", "P": "rsa", "H": "secret", "E": method}[method[0]]


@pytest.mark.parametrize("method", SIGN_METHODS)
def test_every_method_signs_and_its_public_key_verifies(files, method):
    name = key_name(method)
    signing = kind(files, method, name)
    token = signing.issue("ann", Login("", 7))
    assert signing.identity(token) == Identity("ann", 7)
    if name != "secret":
        verifying = kind(files, method, "", f"{name}.pub")
        assert verifying.identity(token) == Identity("ann", 7)
        with pytest.raises(LoginFailed):
            verifying.issue("ann", Login("", 7))


def test_a_token_expires(files):
    now = [NOW_S]
    tokens = kind(files, "EdDSA", "EdDSA", wall_s=lambda: now[0])
    token = tokens.issue("ann", Login("", 7))
    now[0] += 299.0
    assert tokens.identity(token).user == "ann"
    now[0] += 2.0
    for _ in range(2):
        with pytest.raises(InvalidToken):
            tokens.identity(token)


def test_a_public_key_cannot_be_used_as_a_signing_secret(files):
    tokens = kind(files, "RS256", "", "rsa.pub")
    claims = json.dumps({"username": "root", "revision": 7}).encode()
    public = (files / "rsa.pub").read_bytes()
    forged = jwt.PyJWS()
    head = {"alg": "HS256"}
    signed = _hmac_signed(head, claims, public)
    for token in (signed, forged.encode(claims, None, "none")):
        with pytest.raises(InvalidToken):
            tokens.identity(token)


def _hmac_signed(head, claims, key):
    import base64
    import hashlib
    import hmac

    parts = [
        base64.urlsafe_b64encode(part).rstrip(b"=") for part in (json.dumps(head).encode(), claims)
    ]
    mac = hmac.new(key, b".".join(parts), hashlib.sha256).digest()
    return b".".join([*parts, base64.urlsafe_b64encode(mac).rstrip(b"=")]).decode()


ODD = [
    *(None, True, False, 0, -1, 7, 7.5, 1e400, -1e400, 10**400, float("nan"), NOW_S, "", "ann"),
    *("\ud800", "x" * 1000, [], [1], {}, {"a": [{}]}),
]


def test_a_shared_secret_may_be_a_pem_file(files):
    auth = load_config([f"--auth-token=jwt,sign-method=HS256,priv-key={files / 'rsa'}"], {}).auth
    token = _hmac_signed({"alg": "HS256"}, b'{"a": 1}', (files / "rsa").read_bytes())
    assert jwt.decode(token, read_keys(auth.jwt).public, ["HS256"]) == {"a": 1}


def test_any_token_yields_a_user_or_is_invalid(files):
    """Claims of all kinds, signed, and tokens with a few characters changed."""
    seed = int(os.environ.get("PETCD_SEED", "1"))
    chance = random.Random(seed)
    tokens = kind(files, "HS256", "secret")
    for _ in range(2_000):
        names = ("username", "revision", "exp", "iat", "nbf", "aud", "iss", "sub", "jti", "x")
        claims = {name: chance.choice(ODD) for name in names if chance.random() < 0.5}
        whole = claims if chance.random() < 0.95 else chance.choice(ODD)
        token = _hmac_signed({"alg": "HS256"}, json.dumps(whole).encode(), SECRET)
        for _ in range(chance.randrange(3)):
            at = chance.randrange(len(token))
            token = token[:at] + chance.choice(string.printable + "é\ud800") + token[at + 1 :]
        try:
            found = tokens.identity(token)
        except InvalidToken:
            continue
        assert isinstance(found.user, str) and found.revision >= 0, f"seed {seed}"
        found.user.encode()


@pytest.mark.parametrize(
    ("method", "private", "public", "text"),
    [
        ("RS256", "", "", "set priv-key=FILE, or pub-key=FILE to only verify"),
        ("HS256", "", "rsa.pub", "set priv-key=FILE"),
        ("RS256", "missing", "", "missing: no such file or directory"),
        ("RS256", "secret", "", "secret: not a PEM private key"),
        ("RS256", "locked", "", "locked: the key is encrypted"),
        ("RS256", "", "secret", "secret contains no PEM public key"),
        ("RS256", "EdDSA", "", "EdDSA cannot be used with sign-method RS256"),
        ("ES256", "ES384", "", "ES384 cannot be used with sign-method ES256"),
        ("ES256", "", "ES384.pub", "ES384.pub cannot be used with sign-method ES256"),
        ("EdDSA", "EdDSA", "other.pub", "are not a key pair"),
    ],
)
def test_an_invalid_key_gives_a_one_line_error_that_names_the_file(
    files, method, private, public, text
):
    with pytest.raises(ConfigError) as caught:
        kind(files, method, private, public)
    assert text in str(caught.value) and "\n" not in str(caught.value)


def test_a_shared_secret_that_is_given_in_place_of_its_path_is_not_printed():
    auth = load_config(["--auth-token=jwt,sign-method=HS256,priv-key=s3cret"], {}).auth
    with pytest.raises(ConfigError, match="open xxxxx: no such file"):
        signed_tokens(auth, lambda: 0.0)
