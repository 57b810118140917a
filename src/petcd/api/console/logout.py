"""The Logout method, which invalidates the caller's simple token on all petcd members.

The logout is a login entry without a user name, with the token in its password field. No user has
an empty name, so etcd and petcd 0.7.0 apply the entry as a failed login, which changes nothing.
Those older members keep the token until it expires. etcd logs a failed login with its
`simple_token`, but not its password. `petcd.core.auth.logouts` covers a member that receives a
snapshot instead of the entry.
"""

from petcd.api.service_host import Host
from petcd.api.v3.credentials import token_of
from petcd.api.v3.unary import propose
from petcd.core.member.user_requests import AUTHENTICATE
from petcd.transport.http2.call import Call
from petcd.wire.console import LogoutRequest, LogoutResponse
from petcd.wire.internal import InternalAuthenticateRequest


async def log_out(host: Host, call: Call, _: LogoutRequest) -> LogoutResponse:
    """Handle Logout, and respond once this member has applied the entry."""
    token, member = (token_of(call) or b"").decode("utf-8", "replace"), host.member
    if not member.applier.users.enabled:  # Disabling authentication has dropped all tokens.
        return LogoutResponse(is_invalidated=True)
    if member.applier.users.tokens.user_of(token, host.monotonic_s()) is None:  # such as a JWT
        return LogoutResponse()
    await propose(host, call, AUTHENTICATE, InternalAuthenticateRequest(password=token))
    return LogoutResponse(is_invalidated=member.membership.runs_one_release())
