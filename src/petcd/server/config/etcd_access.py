"""Finds the etcd settings with which petcd would serve keys that etcd has kept from HTTP clients.

The take-over and `petcd migrate check` reject these settings.
"""

from petcd.core.cluster.versions import Minor
from petcd.server.config.flag_texts import ConfigError, Settings

V2_VERSION_MAX = (3, 5)
# Up to this version, a configuration file disables the gateway unless the file enables it.
_FILE_WITHOUT_GATEWAY_MAX = (3, 4)


def reject_wider_access(settings: Settings, version: Minor) -> None:
    """Raise ConfigError if the settings open more keys in petcd than in etcd `version`."""
    has_v2 = "enable-v2" in settings.given and settings.value("enable-v2")
    if version <= V2_VERSION_MAX and has_v2 and not settings.value("enable-grpc-gateway"):
        raise ConfigError(
            "--enable-grpc-gateway=false keeps the v3 keys from HTTP clients, but petcd's "
            "--enable-v2 serves those keys too; remove --enable-v2, or accept that access with "
            "--enable-grpc-gateway=true",
            is_permanent=True,
        )
    is_implicit = settings.text("config-file") and "enable-grpc-gateway" not in settings.given
    if version <= _FILE_WITHOUT_GATEWAY_MAX and is_implicit:
        raise ConfigError(
            "with a configuration file, etcd 3.4 keeps the v3 keys from HTTP clients by default, "
            "but petcd serves them; set enable-grpc-gateway to false or true in the file",
            is_permanent=True,
        )
