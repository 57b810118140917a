"""The login facade for the API services: password checks, batching of proposals, and tokens."""

from collections.abc import Callable

from petcd.api.service_host import PasswordLogin
from petcd.base.scheduler import Scheduler
from petcd.core.auth.errors import LoginFailed
from petcd.core.member import Member
from petcd.server.config.auth_token import AuthConfig
from petcd.server.login.batching import LoginBatcher
from petcd.server.login.password_checks import PasswordChecks
from petcd.server.login.tokens import NoTokens, SimpleTokenProvider, Tokens
from petcd.server.process.loop_and_clocks import Environment


class Logins:
    """One member's implementation of `petcd.api.service_host.Logins`."""

    def __init__(
        self,
        environment: Environment,
        scheduler: Scheduler,
        member: Member,
        config: AuthConfig,
        *,
        signed: Tokens | None = None,
    ) -> None:
        """`signed` is the JWT provider from `signed_tokens`, or None if JWTs are not used."""
        users = self._users = member.applier.users
        can_sign = config.jwt is None or bool(config.jwt.private_key_file)
        self._accepts_passwords = config.issues_tokens and can_sign
        users.tokens.ttl_s = config.token_ttl_s
        self._checks = PasswordChecks(
            users=users,
            loop=environment.loop,
            workers=environment.password_workers,
            cost=config.bcrypt_cost,
        )
        batcher = LoginBatcher(environment.loop, scheduler)
        self.batch_proposal, self.pace_response = batcher.batch_proposal, batcher.pace_response
        unsigned = SimpleTokenProvider(environment, member) if config.issues_tokens else NoTokens()
        tokens: Tokens = signed or unsigned
        self.random_part = tokens.random_part
        self.issue, self.identity = tokens.issue, tokens.identity

    def check(self, login: PasswordLogin) -> None:
        """Verify the login's password, and call `login.checked` with the result now or later.

        A member that issues no tokens accepts no password, not even for v2, which needs no token.
        """
        if self._users.enabled and not self._accepts_passwords:
            login.checked(LoginFailed(), self._users.revision)
        else:
            self._checks.check(login)

    def stop(self) -> None:
        """Stop starting password checks."""
        self._checks.stop()


def signed_tokens(config: AuthConfig, wall_s: Callable[[], float]) -> Tokens | None:
    """Load the keys and return the JWT provider, or None without JWTs. Raises ConfigError."""
    if config.jwt is None:
        return None
    from petcd.server.login.jwt_keys import read_keys  # slow to import, and rarely needed
    from petcd.server.login.jwt_tokens import JwtProvider

    return JwtProvider(read_keys(config.jwt), config.jwt.ttl_s, wall_s)
