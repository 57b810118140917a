"""Validates a configuration before a member or proxy starts."""

from urllib.parse import urlsplit

from petcd.base.go_text.strings import trim_space
from petcd.base.memory_budget import BUDGET_BYTES_MIN
from petcd.server.config.flag import Support
from petcd.server.config.flag_table import FLAGS
from petcd.server.config.flag_texts import ConfigError, HarmlessNote, Settings, read_value
from petcd.server.config.flag_values import check_bindable, read_retention
from petcd.server.config.overload_flags import LIMIT_FLAGS, read_limits
from petcd.server.config.tls_checks import check_tls

ELECTION_MS_MAX = 50_000
LISTENING = (
    *("listen-peer-urls", "listen-client-urls", "listen-client-http-urls", "listen-metrics-urls"),
)
DISCOVERY_METHODS = ("discovery", "discovery-endpoints", "discovery-srv")
SAMPLING_RATE_MAX = 1_000_000
COMPACTION_MODES = ("periodic", "revision")
# The lower limit of --remove-dead-members-after, in election timeouts.
REMOVAL_TIMEOUTS_MIN = 5


def reject_unsupported(settings: Settings) -> list[str]:
    """Raise ConfigError for an unsupported flag that is unsafe to ignore.

    Returns warnings about the other unsupported flags.
    """
    notes: list[str] = []
    for name in sorted(settings.given):
        flag = FLAGS[name]
        if settings.value(name) == read_value(flag, flag.default):
            continue
        if flag.support is Support.REFUSED:
            raise ConfigError(f"--{name} cannot be used: {flag.note}")
        if flag.support is Support.NO_EFFECT:
            notes.append(HarmlessNote(f"--{name} has no effect: {flag.note}"))
    return notes


def check(settings: Settings) -> None:
    """Run etcd's startup checks. Raises ConfigError with etcd's messages."""
    for name in ("heartbeat-interval", "election-timeout"):
        if settings.value(name) == 0:
            raise ConfigError(f"--{name} must be >0 (set to 0ms)")
    _check_comparison(settings)
    _check_tracing(settings)
    _check_overload(settings)
    heartbeat, election = settings.value("heartbeat-interval"), settings.value("election-timeout")
    if 5 * heartbeat > election:
        raise ConfigError(
            f"--election-timeout[{election}ms] should be at least as 5 times as "
            f"--heartbeat-interval[{heartbeat}ms]"
        )
    if election > ELECTION_MS_MAX:
        raise ConfigError(
            f"--election-timeout[{election}ms] is too long, and should be set less than "
            f"{ELECTION_MS_MAX}ms"
        )
    if settings.value("leader-hold-down") < 1:
        given_text = settings.text("leader-hold-down")
        raise ConfigError(f"--leader-hold-down must be at least 1s (set to {given_text})")
    mode = settings.text("auto-compaction-mode")
    if mode not in COMPACTION_MODES:
        raise ConfigError(f'unknown auto-compaction-mode "{mode}"')
    try:
        read_retention(mode, settings.text("auto-compaction-retention"))
    except ValueError as error:
        raise ConfigError(f"--auto-compaction-retention: {error}") from None
    if "default" in settings.value("log-outputs") and len(settings.value("log-outputs")) > 1:
        raise ConfigError('multi logoutput for "default" is not supported yet')
    for name in LISTENING:
        try:
            check_bindable(settings.value(name))
        except ValueError as error:
            raise ConfigError(str(error)) from None
    _check_http_ports(settings)
    if settings.text("audit-log") and settings.text("proxy") != "off":
        raise ConfigError("--audit-log cannot be used with --proxy: only members write audit logs")
    check_tls(settings)
    _check_bootstrap(settings)
    _check_join(settings)
    _check_expected(settings)
    _check_removal(settings)
    given = settings.given
    missing = "listen-client-urls" in given and "advertise-client-urls" not in given
    if missing and not _may_be_proxy(settings):
        raise ConfigError(
            "--advertise-client-urls is required when --listen-client-urls is set explicitly"
        )


def _check_comparison(settings: Settings) -> None:
    name = "compact-hash-check-time"
    if settings.value("compact-hash-check-enabled") and settings.value(name) <= 0:
        raise ConfigError(f"--{name} must be >0 (set to {settings.text(name)})")


def _check_http_ports(settings: Settings) -> None:
    urls = settings.value("listen-client-http-urls")
    if urls and settings.text("proxy") != "off":
        raise ConfigError("--listen-client-http-urls cannot be used with --proxy")
    taken = {urlsplit(url).netloc for url in settings.value("listen-client-urls")}
    for url in urls:
        if urlsplit(url).netloc in taken:
            raise ConfigError(
                "cannot bind both --listen-client-urls and --listen-client-http-urls on the same "
                f"url {url}"
            )


def _check_overload(settings: Settings) -> None:
    if settings.value("memory-budget-bytes") < BUDGET_BYTES_MIN:
        raise ConfigError(
            f"--memory-budget-bytes must be at least {BUDGET_BYTES_MIN} "
            f"(set to {settings.text('memory-budget-bytes')})"
        )
    for name in LIMIT_FLAGS:
        try:
            read_limits(settings.value(name))
        except ValueError as error:
            raise ConfigError(f"--{name}: {error}") from None


def _check_tracing(settings: Settings) -> None:
    rate = settings.value("distributed-tracing-sampling-rate")
    if rate < 0:
        raise ConfigError("tracing sampling rate must be positive")
    if rate > SAMPLING_RATE_MAX:
        raise ConfigError(f"tracing sampling rate must be less than {SAMPLING_RATE_MAX}")


def _check_bootstrap(settings: Settings) -> None:
    """Raise ConfigError if several bootstrap methods are set, or v3 discovery lacks a flag.

    v3 discovery needs both --discovery-token and --discovery-endpoints.
    """
    if bool(settings.text("discovery-token")) != bool(settings.text("discovery-endpoints")):
        raise ConfigError("both --discovery-token and --discovery-endpoints need to be set")
    given = [name for name in DISCOVERY_METHODS if settings.text(name)]
    if len(given) + ("initial-cluster" in settings.given) > 1:
        raise ConfigError(
            "multiple discovery or bootstrap flags are set. Choose one of "
            '"initial-cluster", "discovery", "discovery-endpoints" or "discovery-srv"'
        )


def _check_join(settings: Settings) -> None:
    """Raise ConfigError if the --join flags are incomplete or conflict with other flags."""
    text = settings.text
    if not settings.value("join"):
        return
    for name in DISCOVERY_METHODS:
        if text(name):
            raise ConfigError(f"--join cannot be used with --{name}, which bootstraps a cluster")
    if text("proxy") != "off":
        raise ConfigError("--join cannot be used with --proxy: a proxy is not a member")
    if not text("name"):
        raise ConfigError("--join requires a --name that is not empty")
    if bool(text("join-cert-file")) != bool(text("join-key-file")):
        raise ConfigError("--join-cert-file and --join-key-file must be set together")
    if text("join-password") and text("join-password-file"):
        raise ConfigError("set only one of --join-password and --join-password-file")
    if ":" in text("join-user") and not (text("join-password") or text("join-password-file")):
        raise ConfigError("--join-user takes only a name; put the password in --join-password-file")
    if bool(text("join-user")) != bool(text("join-password") or text("join-password-file")):
        raise ConfigError(
            "--join-user and a password (--join-password-file or ETCD_JOIN_PASSWORD) must be set "
            "together"
        )


def _check_expected(settings: Settings) -> None:
    expected, name = settings.value("bootstrap-expect"), settings.text("name")
    if not expected:
        return
    if len(set(settings.value("join"))) < expected:
        raise ConfigError(
            f"--bootstrap-expect={expected} requires --join with the client URL of each initial "
            "member, including this member"
        )
    if settings.text("initial-cluster-state") != "new":
        raise ConfigError("--bootstrap-expect cannot be used with --initial-cluster-state=existing")
    if "," in name or "=" in name or name != trim_space(name):
        raise ConfigError('--bootstrap-expect requires a --name without ",", "=" and outer spaces')


def _check_removal(settings: Settings) -> None:
    after_s = settings.value("remove-dead-members-after")
    least_s = REMOVAL_TIMEOUTS_MIN * settings.value("election-timeout") / 1000
    if after_s and after_s < least_s:
        raise ConfigError(
            f"--remove-dead-members-after must be 0, or at least {REMOVAL_TIMEOUTS_MIN} election "
            f"timeouts ({least_s:g}s) (set to {settings.text('remove-dead-members-after')})"
        )
    if not settings.value("min-cluster-size"):
        raise ConfigError("--min-cluster-size must be >0 (set to 0)")


def _may_be_proxy(settings: Settings) -> bool:
    """Whether the process may run as a proxy, which needs no advertised client URLs."""
    falls_back = settings.text("discovery") and settings.text("discovery-fallback") == "proxy"
    return bool(falls_back) or settings.text("proxy") != "off"
