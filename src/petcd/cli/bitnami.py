"""Finds the parts of a container definition that only the scripts in Bitnami's etcd image read.

A member that ignored them would serve an empty store. The data is not converted automatically,
because it belongs to another user, and because a take-over is the operator's decision.
"""

import os
from collections.abc import Iterator, Mapping
from pathlib import Path

VOLUME = "/bitnami"
CONFIG_DIRECTORY = "/opt/bitnami/etcd/conf"
_RESTORE_VARIABLES = ("ETCD_START_FROM_SNAPSHOT", "ETCD_DISASTER_RECOVERY")


def has_settings(environment: Mapping[str, str]) -> bool:
    """Return whether the container has a mount or a variable that `ignored_settings` checks."""
    return any(map(os.path.exists, (VOLUME, CONFIG_DIRECTORY))) or bool(_restores(environment))


def allows_no_auth(environment: Mapping[str, str]) -> bool:
    """Return whether the container may start without authentication in Bitnami's image."""
    return environment.get("ALLOW_NONE_AUTHENTICATION", "").strip().lower() in ("yes", "true", "1")


def ignored_settings(
    data_dir: str, environment: Mapping[str, str], *, has_config_file: bool
) -> Iterator[str]:
    """Yield an error message for each setting that a member in `data_dir` would ignore."""
    data = os.path.join(VOLUME, "etcd", "data")
    own = Path(data_dir).resolve()
    is_on_empty_volume = own.is_relative_to(Path(VOLUME).resolve()) and not os.path.exists(data)
    if os.path.exists(VOLUME) and own != Path(data).resolve() and not is_on_empty_volume:
        settings = f"ETCD_DATA_DIR={data} and ETCD_TAKE_OVER=true"
        if has_config_file:
            settings = f"`data-dir: {data}` and `take-over: true` in the configuration file"
        yield (
            f"a volume is mounted below {VOLUME}, but the data directory is {data_dir}; to use "
            f"that volume's data, set {settings}, and run the container as user 1001; if the "
            "volume is new, mount it at /var/lib/etcd instead"
        )
    for name in ("etcd.yaml", "etcd.conf.yml"):
        if os.path.exists(path := os.path.join(CONFIG_DIRECTORY, name)) and not has_config_file:
            yield f"only Bitnami's image reads {path} by default; set ETCD_CONFIG_FILE={path}"
    for name in _restores(environment):
        yield (
            f"only Bitnami's image reads {name}; remove the variable, and restore a snapshot with "
            "`etcdutl snapshot restore`"
        )


def _restores(environment: Mapping[str, str]) -> list[str]:
    enabled = ("yes", "true", "1")
    return [n for n in _RESTORE_VARIABLES if environment.get(n, "").strip().lower() in enabled]
