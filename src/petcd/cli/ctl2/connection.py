"""The endpoints, TLS files and user of a v2 command.

A flag overrides every variable. Among flags and among variables, v2's name precedes v3's name. A
shell that is set up for the v3 commands therefore reaches the same cluster as the same user.
"""

from collections.abc import Mapping, Sequence

from petcd.cli.ctl.environment import variable_of
from petcd.cli.ctl2.table import DEFAULT_ENDPOINTS
from petcd.cli.framework.flags import FlagSet

ENDPOINT_FLAGS = ("endpoints", "endpoint", "peers")
TLS_FLAGS = ("ca-file", "cert-file", "key-file", "cacert", "cert", "key")
_CONNECTION_FLAGS = (*ENDPOINT_FLAGS, *TLS_FLAGS, "discovery-srv", "user", "username")
_SPELLINGS = {
    **{dashes + name: name for name in _CONNECTION_FLAGS for dashes in ("-", "--")},
    "-C": "endpoints",
    "-D": "discovery-srv",
    "-u": "username",
}
_TRUE = ("1", "t", "T", "true", "True", "TRUE")
_FALSE = ("0", "f", "F", "false", "False", "FALSE")


class ConnectionSettings:
    """The settings from the global flags of the command line, and from the variables."""

    def __init__(self, flags: FlagSet, env: Mapping[str, str]) -> None:
        def first(*names: str) -> str:
            texts = [*map(flags.string, names), *[env.get(variable_of(each), "") for each in names]]
            return next(filter(None, texts), "")

        self.ca_file = first("ca-file", "cacert")
        self.cert_file = first("cert-file", "cert")
        # ETCDCTL_KEY is the key of v3's certificate, so it does not fit one that overrides it.
        if self.cert_file == first("cert"):
            self.key_file = flags.string("key-file") or first("key", "key-file") or self.cert_file
        else:
            self.key_file = flags.string("key") or first("key-file") or self.cert_file
        self.verifies = env.get("ETCDCTL_INSECURE_SKIP_TLS_VERIFY") not in _TRUE
        self.user = first("username") or _v3_user(env)
        """`name` or `name:password`."""
        has_endpoint_flag = any(map(flags.string, ENDPOINT_FLAGS))
        self.domain = flags.string("discovery-srv") if has_endpoint_flag else first("discovery-srv")
        default = "127.0.0.1:2379" if first("cacert", "cert") else DEFAULT_ENDPOINTS
        self.endpoints = (first(*ENDPOINT_FLAGS) or default).split(",")
        if self.ca_file or self.cert_file or env.get("ETCDCTL_INSECURE_TRANSPORT") in _FALSE:
            self.endpoints = [_with_tls(text) for text in self.endpoints]


def _v3_user(env: Mapping[str, str]) -> str:
    user, password = env.get("ETCDCTL_USER", ""), env.get("ETCDCTL_PASSWORD", "")
    return f"{user}:{password}" if user and password else user


def _with_tls(endpoint: str) -> str:
    has_scheme = "://" in endpoint or endpoint.startswith(("unix:", "unixs:"))
    return endpoint if has_scheme else f"https://{endpoint}"


def misplaced_flag(command: str, args: Sequence[str], env: Mapping[str, str]) -> str:
    """Return a connection flag among a command's arguments that a variable would override.

    As in etcd, v2 commands ignore surplus arguments. The command would use the cluster or the
    certificate of the variables instead of those that the user has named.
    """
    if not any(env.get(variable_of(name)) for name in _CONNECTION_FLAGS):
        return ""
    if command == "exec-watch" or (command in ("set", "mk", "update") and len(args) == 2):
        return ""  # A program's argument or a value can look like a flag.
    for word, following in zip(args, [*args[1:], ""], strict=False):
        if word == "--":
            break
        spelling, _, value = word.partition("=")
        name = _SPELLINGS.get(spelling)
        if name and (value or following) != env.get(variable_of(name)):
            return spelling
    return ""
