"""`auth enable` and `auth disable`."""

from petcd.cli.ctl2.session import Session, plain_errors
from petcd.cli.framework.commands import Command


def run_enable(session: Session) -> None:
    session.check_no_arguments()
    with plain_errors():
        session.auth().enable()
    session.console.line("Authentication Enabled")


def run_disable(session: Session) -> None:
    session.check_no_arguments()
    with plain_errors():
        session.auth().disable()
    session.console.line("Authentication Disabled")


ENABLE = Command(" ", run_enable)
DISABLE = Command(" ", run_disable)
