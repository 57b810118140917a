"""Creates the users of `petcd init --grant` in the running cluster.

Users are cluster data. The description omits them, so no rollout restores a revoked permission.
"""

from collections.abc import Mapping
from contextlib import suppress
from typing import Final, Literal

lazy from petcd.client.blocking.client import Client
lazy from petcd.client.errors import ClientError, FailedPrecondition
lazy from petcd.client.settings import Tls
lazy from petcd.tools.cluster_files.folder import Folder, FolderError
lazy from petcd.tools.cluster_files.settings_file import listed

type Access = Literal["read", "readwrite"]

GRANT_FLAGS: Final[Mapping[str, Access]] = {"grant": "readwrite", "grant-read": "read"}
"""The flags of `petcd init` that grant access."""
_TIMEOUT_S = 30.0


def grant(folder: Folder, name: str, access: Mapping[str, Access]) -> None:
    """Give a user `access` to each prefix, through a role of its name. Idempotent.

    An earlier grant of the same prefix is replaced. Raises ValueError and OSError.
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
            for prefix, kind in access.items():
                client.roles.grant(name, kind, prefix=prefix)
    except ClientError as error:
        raise FolderError(
            f"cannot grant access to {name}: {error}; repeat this command when the cluster runs "
            "and this machine reaches its client port"
        ) from None
