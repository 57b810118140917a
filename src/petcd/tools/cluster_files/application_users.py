"""Creates the users of `petcd init --grant` in the running cluster.

Users are cluster data. The description omits them, so no rollout restores a revoked permission.
"""

from collections.abc import Sequence
from contextlib import suppress

from petcd.client.blocking.client import Client
from petcd.client.errors import ClientError, FailedPrecondition
from petcd.client.settings import Tls
from petcd.tools.cluster_files.folder import Folder, FolderError
from petcd.tools.cluster_files.settings_file import listed

_TIMEOUT_S = 30.0


def grant(folder: Folder, name: str, prefixes: Sequence[str]) -> None:
    """Give a user read and write access through a role of its name. Idempotent.

    Raises ValueError and OSError.
    """
    members, pair = folder.configurations().values(), folder.at("clients/root.pem")
    urls = [url for values in members for url in listed(values["advertise-client-urls"])]
    tls = Tls(ca=folder.at("ca.pem"), cert=pair, key=pair)
    try:
        with Client(urls, tls=tls, timeout=_TIMEOUT_S) as client:
            with suppress(FailedPrecondition):  # The role exists.
                client.roles.add(name)
            with suppress(FailedPrecondition):  # The user exists.
                client.users.add(name, None)
            client.users.grant(name, name)
            for prefix in prefixes:
                client.roles.grant(name, "readwrite", prefix=prefix)
    except ClientError as error:
        raise FolderError(
            f"cannot grant access to {name}: {error}; repeat this command when the cluster runs "
            "and this machine reaches its client port"
        ) from None
