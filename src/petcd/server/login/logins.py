"""The services' side of logging in: passwords, entries in the log, and tokens."""

from collections.abc import Callable

from petcd.api.service_host import PasswordLogin
from petcd.auth import Identity
from petcd.auth.store import Login
from petcd.member import Member
from petcd.server.config.auth_token import AuthConfig
from petcd.server.login.crowds import Crowds
from petcd.server.login.password_checks import PasswordChecks
from petcd.server.login.tokens import NoTokens, SimpleTokenKind, Tokens
from petcd.server.loop_and_clocks import Environment


class Logins:
    """See `petcd.api.service_host.Logins`."""

    def __init__(
        self,
        environment: Environment,
        member: Member,
        config: AuthConfig,
        signed: Tokens | None = None,
    ) -> None:
        """`signed`: see `signed_tokens`; without them tokens are simple."""
        users = member.applier.users
        users.tokens.ttl_s = config.token_ttl_s
        self._checks = PasswordChecks(
            users=users,
            loop=environment.loop,
            workers=environment.password_workers,
            cost=config.bcrypt_cost,
        )
        crowds = Crowds(environment.loop, environment.stopwatch_s)
        self.gather, self.spread = crowds.gather, crowds.spread
        unsigned = SimpleTokenKind(environment, member) if config.issues_tokens else NoTokens()
        self._tokens: Tokens = signed or unsigned

    def check(self, login: PasswordLogin) -> None:
        """See `petcd.api.service_host.Logins`."""
        self._checks.check(login)

    def letters(self) -> str:
        """See `petcd.api.service_host.Logins`."""
        return self._tokens.letters()

    def issue(self, user: str, login: Login) -> str:
        """See `petcd.api.service_host.Logins`."""
        return self._tokens.issue(user, login)

    def identity(self, token: str) -> Identity:
        """See `petcd.api.service_host.Logins`."""
        return self._tokens.identity(token)

    def stop(self) -> None:
        """Check no more passwords."""
        self._checks.stop()


def signed_tokens(config: AuthConfig, wall_s: Callable[[], float]) -> Tokens | None:
    """The kind that --auth-token jwt asks for; reads its keys. Raises ConfigError."""
    if config.jwt is None:
        return None
    from petcd.server.login.jwt_keys import read_keys  # slow to import, and few sign their tokens
    from petcd.server.login.jwt_tokens import JwtKind

    return JwtKind(read_keys(config.jwt), config.jwt.ttl_s, wall_s)
