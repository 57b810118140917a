"""Parses --auth-token: `simple`, or `jwt` with options such as `sign-method=RS256`.

Users put signing secrets and tokens into this flag by mistake, so messages quote only known words.
"""

import os
from contextlib import suppress
from typing import Final

from petcd.base.frozen import Frozen
from petcd.base.go_text.redaction import MASK
from petcd.base.near_names import distance
from petcd.base.placeholders import PLACEHOLDER, is_placeholder
from petcd.server.config.flag_texts import ConfigError, Settings
from petcd.server.config.flag_values import read_duration_s

# The token TTL if --auth-token-ttl is 0, and the TTL of a JWT if the `ttl` option is omitted.
TTL_S: Final = 300.0
SIGN_METHODS: Final = (
    *("RS256", "RS384", "RS512", "PS256", "PS384", "PS512"),
    *("ES256", "ES384", "ES512", "HS256", "HS384", "HS512", "EdDSA"),
)
OPTIONS: Final = ("sign-method", "priv-key", "pub-key", "ttl")
_KNOWN_WORDS: Final = ("simple", "jwt", "none", *OPTIONS, *SIGN_METHODS)
_PLACEHOLDER_BYTES_MAX: Final = 1024


class JwtConfig(Frozen):
    """The settings for signing and verifying JWTs.

    Either `private_key_file` or `public_key_file` may be empty, but not both.
    """

    sign_method: str
    private_key_file: str
    public_key_file: str
    ttl_s: float


class AuthConfig(Frozen):
    """The password and token settings.

    `jwt` is None for simple tokens, whose TTL is `token_ttl_s`. `issues_tokens` is False if
    --auth-token is empty.
    """

    bcrypt_cost: int
    token_ttl_s: float
    jwt: JwtConfig | None
    issues_tokens: bool = True


def auth_config(settings: Settings) -> AuthConfig:
    """Build the password and token settings from the flags. Raises ConfigError."""
    return AuthConfig(
        bcrypt_cost=settings.value("bcrypt-cost"),
        token_ttl_s=float(settings.value("auth-token-ttl")) or TTL_S,
        jwt=_jwt_config(settings.text("auth-token")),
        issues_tokens=bool(settings.text("auth-token").partition(",")[0]),
    )


def notes_on_tokens(settings: Settings) -> list[str]:
    """Return warnings for an --auth-token value that etcd accepts but that may be a mistake."""
    kind, *pairs = settings.text("auth-token").split(",")
    if not kind:
        return ["--auth-token is empty: this member issues no tokens and accepts none"]
    if kind != "jwt":
        return []
    options = {name: value for name, _, value in (pair.partition("=") for pair in pairs)}
    unknown = [_shown(name) for name in options if name not in OPTIONS]
    notes = [f"unknown JWT options: {', '.join(unknown)}"] if unknown else []
    if _holds_placeholder(options.get("priv-key", "")):
        notes.append(f"--auth-token: the secret in priv-key {PLACEHOLDER}, so tokens can be forged")
    return notes


def _holds_placeholder(path: str) -> bool:
    if os.path.isfile(path):  # A pipe can be read only once.
        with suppress(OSError, UnicodeDecodeError), open(path, encoding="utf-8-sig") as file:
            return is_placeholder(file.read(_PLACEHOLDER_BYTES_MAX))
    return False


def _shown(word: str) -> str:
    """Return `word` if it is nearly a known word or too short for a secret, and else a mask."""
    is_near = any(distance(word.lower(), known.lower()) <= 2 for known in _KNOWN_WORDS)
    return word if is_near or len(word) <= 3 else MASK


def _jwt_config(text: str) -> JwtConfig | None:
    kind, *pairs = text.split(",")
    if kind in ("simple", ""):
        return None
    if kind != "jwt":
        raise ConfigError(
            f"--auth-token: unknown token type '{_shown(kind)}'; use 'simple' or 'jwt,...'"
        )
    options: dict[str, str] = {}
    for pair in pairs:
        name, equals, value = pair.partition("=")
        if not equals or name in options:
            names = " ".join(f"{option}=..." for option in OPTIONS)
            raise ConfigError(
                f"--auth-token: malformed or repeated option '{_shown(name)}'; "
                f"the options are {names}"
            )
        options[name] = value
    method = options.get("sign-method", "")
    if method not in SIGN_METHODS:
        raise ConfigError(
            f"--auth-token: unknown sign-method '{_shown(method)}'; use one of "
            + " ".join(SIGN_METHODS)
        )
    return JwtConfig(
        sign_method=method,
        private_key_file=options.get("priv-key", ""),
        public_key_file=options.get("pub-key", ""),
        ttl_s=_ttl_s(options.get("ttl")),
    )


def _ttl_s(text: str | None) -> float:
    if not text:
        return TTL_S
    try:
        ttl_s = read_duration_s(text)
    except ValueError:
        raise ConfigError("--auth-token: ttl: invalid duration; use a form such as 10m") from None
    if ttl_s <= 0:
        raise ConfigError(f"--auth-token: ttl must be greater than 0 (set to {text})")
    return ttl_s
