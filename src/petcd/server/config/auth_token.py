"""Parses --auth-token: `simple`, or `jwt` with options such as `sign-method=RS256`."""

from typing import Final

from petcd.base.frozen import Frozen
from petcd.server.config.flag_texts import ConfigError, Settings
from petcd.server.config.flag_values import read_duration_s

# The token TTL if --auth-token-ttl is 0, and the TTL of a JWT if the `ttl` option is omitted.
TTL_S: Final = 300.0
SIGN_METHODS: Final = (
    *("RS256", "RS384", "RS512", "PS256", "PS384", "PS512"),
    *("ES256", "ES384", "ES512", "HS256", "HS384", "HS512", "EdDSA"),
)
OPTIONS: Final = ("sign-method", "priv-key", "pub-key", "ttl")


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
    unknown = [name for pair in pairs if (name := pair.partition("=")[0]) not in OPTIONS]
    return [f"unknown JWT options: {', '.join(unknown)}"] if kind == "jwt" and unknown else []


def _jwt_config(text: str) -> JwtConfig | None:
    kind, *pairs = text.split(",")
    if kind in ("simple", ""):
        return None
    if kind != "jwt":
        raise ConfigError(f"--auth-token: unknown token type '{kind}'; use 'simple' or 'jwt,...'")
    options: dict[str, str] = {}
    for pair in pairs:
        name, equals, value = pair.partition("=")
        if not equals or name in options:
            names = " ".join(f"{option}=..." for option in OPTIONS)
            raise ConfigError(
                f"--auth-token: malformed or repeated option '{pair}'; the options are {names}"
            )
        options[name] = value
    method = options.get("sign-method", "")
    if method not in SIGN_METHODS:
        raise ConfigError(
            f"--auth-token: unknown sign-method '{method}'; use one of " + " ".join(SIGN_METHODS)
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
    except ValueError as error:
        raise ConfigError(f"--auth-token: ttl: {error}") from None
    if ttl_s <= 0:
        raise ConfigError(f"--auth-token: ttl must be greater than 0 (set to {text})")
    return ttl_s
