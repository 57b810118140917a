"""Reads `confd.toml`, confd's own configuration file.

Each setting is translated to the `petcd config render` flag that has the same effect. A setting
without such a flag is an error unless it is known to change no file, because an ignored setting can
make the renderer read the wrong keys and overwrite a good file.

Source: confd's configuration guide.
"""

from collections.abc import Callable, Mapping
from typing import Any, Final

from petcd.client.srv import LookupFailed, join_host_port, resolver
from petcd.tools.config_render.resources import BadResource, check_type, lowercased, read_toml

FLAG_OF_SETTING: Final[Mapping[str, str]] = {
    "client_cakeys": "cacert",
    "client_cert": "cert",
    "client_insecure": "insecure-skip-tls-verify",
    "client_key": "key",
    "confdir": "confdir",
    "debounce": "debounce",
    "noop": "noop",
    "onetime": "onetime",
    "prefix": "prefix",
    "sync_only": "sync-only",
}
"""Maps a `confd.toml` setting to the equivalent `petcd config render` flag. It lists only the
settings whose values need no conversion."""
TYPES: Final[Mapping[str, type]] = {
    **dict.fromkeys(("backend", "confdir", "prefix", "scheme", "srv_domain", "srv_record"), str),
    **dict.fromkeys(("client_cakeys", "client_cert", "client_key", "password", "username"), str),
    **dict.fromkeys(("basic_auth", "client_insecure", "noop", "onetime", "sync_only"), bool),
    "debounce": str,
    "interval": int,
    "nodes": list,
    "watch": bool,
}
"""Every supported setting, with its type."""
IGNORED: Final = {
    *("log_level", "log_format", "metrics_addr", "systemd_notify", "watchdog_interval"),
    *("template_cache", "stat_cache_ttl", "keep_stage_file", "batch_interval"),
    *("backend_timeout", "dial_timeout", "read_timeout", "write_timeout", "preflight_timeout"),
    *("check_cmd_timeout", "reload_cmd_timeout", "shutdown_timeout", "watch_error_backoff"),
    *("retry_max_attempts", "retry_base_delay", "retry_max_delay"),
    # confd uses the following settings only with other backends.
    *("auth_token", "auth_type", "app_id", "user_id", "role_id", "secret_id", "path", "table"),
    *("separator", "file", "filter", "acm_export_private_key", "imds_cache_ttl"),
    *("secretsmanager_version_stage", "secretsmanager_no_flatten"),
}
"""The settings of confd that change no file. They are ignored with a warning."""
API_OF_BACKEND: Final = {"etcd": "0", "etcdv3": "3"}
"""`etcd` meant the v2 API until confd 0.16, and now means v3. It selects the API 0, with which the
command reads v3, but stops if only v2 has the keys."""
DEFAULT_INTERVAL_S: Final = 600
"""confd's polling interval when `watch` is false."""
INTERVAL_MAX_S: Final = 365 * 24 * 3600


def flag_values(
    path: str, *, is_set: Callable[[str], bool], warn: Callable[[str], None]
) -> dict[str, str]:
    """Return the flag values, by flag name, that the file at `path` specifies.

    `is_set` returns True for a flag that the user has already set. The result omits those flags, so
    that the command line and the environment override the file. Raises BadResource.
    """
    settings = _read(path, warn)
    values = {
        flag: str(settings[name]) for name, flag in FLAG_OF_SETTING.items() if settings.get(name)
    }
    if not is_set("api"):
        values |= _api(path, settings)
    if not is_set("endpoints") and not is_set("discovery-srv"):
        values |= _endpoints(path, settings, warn)
    if not is_set("user"):
        values |= _credentials(path, settings, warn)
    values |= _interval(path, settings)
    return {flag: value for flag, value in values.items() if not is_set(flag)}


def _read(path: str, warn: Callable[[str], None]) -> dict[str, Any]:
    named = lowercased(path, read_toml(path))
    settings = {name.replace("-", "_"): value for name, value in named.items()}
    if len(settings) < len(named):
        raise BadResource(f"{path}: a setting is spelled both with - and with _; remove one")
    for name, value in settings.items():
        if name in TYPES:
            check_type(path, name, value, TYPES[name])
        elif name in IGNORED:
            warn(f"{path}: ignoring {name}")
        elif (name, value) != ("failure_mode", "best-effort"):
            supported = ", ".join(sorted(TYPES))
            raise BadResource(f"{path}: {name} is not supported; the settings are {supported}")
    return settings


def _api(path: str, settings: Mapping[str, Any]) -> dict[str, str]:
    backend = settings.get("backend")
    if not backend:
        return {}
    if backend not in API_OF_BACKEND:
        raise BadResource(
            f'{path}: backend {backend!r} is not supported; use "etcd", or pass --api'
        )
    return {"api": API_OF_BACKEND[backend]}


def _endpoints(
    path: str, settings: Mapping[str, Any], warn: Callable[[str], None]
) -> dict[str, str]:
    """Return `--endpoints`. As in confd, SRV records take precedence over `nodes`."""
    nodes, scheme = settings.get("nodes", []), settings.get("scheme") or "http"
    if scheme not in ("http", "https"):
        raise BadResource(f'{path}: scheme must be "http" or "https", not {scheme!r}')
    if settings.get("srv_record") or settings.get("srv_domain"):
        if nodes:
            warn(f"{path}: ignoring nodes: the endpoints come from SRV records")
        nodes = [f"{scheme}://{address}" for address in _srv_addresses(path, settings)]
    if not all(isinstance(node, str) and node.strip() for node in nodes):
        raise BadResource(f'{path}: nodes must be quoted URLs, such as ["http://10.0.0.1:2379"]')
    if scheme == "https":
        nodes = [node if "://" in node else f"https://{node.strip()}" for node in nodes]
    return {"endpoints": ",".join(nodes)} if nodes else {}


def _srv_addresses(path: str, settings: Mapping[str, Any]) -> list[str]:
    service, domain = settings.get("backend") or "etcd", settings.get("srv_domain", "")
    if record := settings.get("srv_record"):
        service, separator, domain = record.removeprefix("_").partition("._tcp.")
        if not separator:
            raise BadResource(f"{path}: srv_record must be _SERVICE._tcp.DOMAIN, not {record!r}")
    try:
        return [join_host_port(each.host, each.port) for each in resolver()(service, domain)]
    except LookupFailed as error:
        raise BadResource(f"{path}: cannot get the endpoints from SRV records: {error}") from None


def _credentials(
    path: str, settings: Mapping[str, Any], warn: Callable[[str], None]
) -> dict[str, str]:
    user, password = settings.get("username", ""), settings.get("password", "")
    if not settings.get("basic_auth"):
        if user or password:
            warn(f"{path}: ignoring username and password: they require basic_auth = true")
        return {}
    if not user:
        raise BadResource(f"{path}: basic_auth is true, but username is missing")
    return {"user": user, "password": password} if password else {"user": user}


def _interval(path: str, settings: Mapping[str, Any]) -> dict[str, str]:
    """Return the value of `--interval` if the file asks for polling, and {} otherwise.

    The file asks for polling if it has `watch = false`, or if it sets `interval` and omits `watch`.
    With `watch = true`, `interval` is ignored.
    """
    if settings.get("watch", "interval" not in settings):
        return {}
    interval_s = settings.get("interval", DEFAULT_INTERVAL_S)
    if not 0 < interval_s <= INTERVAL_MAX_S:
        raise BadResource(f"{path}: interval must be from 1 to {INTERVAL_MAX_S} seconds")
    return {"interval": f"{interval_s}s"}
