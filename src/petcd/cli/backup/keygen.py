"""`petcd backup keygen`: creates the key file for encrypted backups."""

from petcd.cli.backup.arguments import reported_errors
from petcd.cli.ctl.exits import ERROR, CommandError
from petcd.cli.ctl.session import Session
from petcd.cli.framework.commands import Command, UsageError
from petcd.storage.backup.encryption import create_key_file


def run(session: Session) -> None:
    if len(session.args) != 1:
        raise UsageError("expected one argument, the key file to create")
    (path,) = session.args
    with reported_errors():
        try:
            create_key_file(path)
        except FileExistsError:
            text = f"{path} already exists, and backups may depend on it; choose another file name"
            raise CommandError(ERROR, text) from None
    session.console.line(f"Created {path}. Store a copy apart from the members and the backups:")
    session.console.line("an encrypted backup cannot be restored without its key.")


KEYGEN = Command(
    "keygen <file>",
    run,
    """
Writes a random 256-bit key to a new file that only its owner can read. Pass the file to members
with --backup-key-file, and to the other backup commands with --key-file.""",
    (("% backup keygen backup.key", "create a key file"),),
)
