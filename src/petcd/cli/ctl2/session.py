"""The state of one v2 command invocation: flags, arguments, streams and cluster connections."""

import contextlib
import time
from collections.abc import Iterator, Mapping

from petcd.base.go_text.quoting import quote
from petcd.cli.ctl.console import Console
from petcd.cli.ctl.environment import variable_of
from petcd.cli.ctl.exits import CommandError
from petcd.cli.ctl.protection import check_plaintext, check_variables
from petcd.cli.ctl2.connection import TLS_FLAGS, ConnectionSettings
from petcd.cli.ctl2.exits import BAD_ARGUMENTS, BAD_CONNECTION, ERROR, SERVER_ERROR, CommandFailed
from petcd.cli.framework.flags import STRING, FlagSet
from petcd.client.v2.cluster import Cluster, Settings
from petcd.client.v2.errors import ClusterUnavailable, NoEndpoints, V2Failure, is_connecting
from petcd.client.v2.exchange import Request
from petcd.client.v2.keys import Keys
from petcd.client.v2.members import sync_endpoints
from petcd.client.v2.url import Url, clean_path
lazy from petcd.cli.ctl.password import ask_new_password, ask_password
lazy from petcd.client.srv import LookupFailed, discover_endpoints
lazy from petcd.client.tls import ClientTls, TlsError
lazy from petcd.client.v2.auth import Auth

DIAL_TIMEOUT_S = 30.0


class Session:
    """One invocation of a v2 command.

    `flags` holds the command's own flags. `global_flags` holds the flags that were given before the
    command name.
    """

    def __init__(
        self, *, flags: FlagSet, global_flags: FlagSet, env: Mapping[str, str], console: Console
    ) -> None:
        self.flags = flags
        self.args = flags.args
        self.global_flags = global_flags
        self.env = env
        self.console = console
        self._connection = ConnectionSettings(global_flags, env)
        self._clusters: list[Cluster] = []

    def close(self) -> None:
        """Close the connections."""
        for cluster in self._clusters:
            cluster.close()

    @property
    def output(self) -> str:
        """The value of `--output`, which is not validated."""
        return self.global_flags.string("output")

    @property
    def debug(self) -> bool:
        return self.global_flags.boolean("debug")

    def deadline(self) -> float:
        """Return the monotonic time at which a command that starts now times out."""
        return time.monotonic() + self.global_flags.seconds("total-timeout")

    # -- the cluster -------------------------------------------------------------------------------

    def keys(self) -> Keys:
        """Return a client for the v2 keys API. Raises CommandFailed.

        The client uses the client URLs that the members advertise, unless `--no-sync` is set.
        """
        return Keys(self.synced_cluster())

    def synced_cluster(self) -> Cluster:
        """Ask the cluster for its members' client URLs, and return a client that uses those URLs.

        With `--no-sync`, the client keeps the endpoints that the user gave. Raises CommandFailed.
        """
        cluster = self.open_cluster()
        if not self.global_flags.boolean("no-sync"):
            self._sync(cluster)
        self._note(f"Cluster-Endpoints: {', '.join(cluster.endpoints)}")
        return cluster

    def given_cluster(self) -> Cluster:
        """Return a client that uses the endpoints that the user gave. Unlike `synced_cluster`, this
        method does not replace them with the client URLs that the members advertise."""
        cluster = self.open_cluster()
        self._note(f"Cluster-Endpoints: {', '.join(cluster.endpoints)}")
        return cluster

    def auth(self) -> Auth:
        """Return a v2 auth API client whose deadline is `--total-timeout` from now.

        Raises CommandFailed.
        """
        cluster = self.synced_cluster()
        self._note(f"Cluster-Endpoints: {', '.join(cluster.endpoints)}")
        return Auth(cluster, self.deadline())

    def open_cluster(self) -> Cluster:
        """Create a client without sending a request. Raises CommandFailed."""
        endpoints = self._discovered() or self._connection.endpoints
        if not self._clusters:
            self._warn_of_mistakes(endpoints)
        cluster = Cluster(endpoints, self._settings())
        self._clusters.append(cluster)
        return cluster

    def _warn_of_mistakes(self, endpoints: list[str]) -> None:
        """Warn of the mistakes in the protective flags, all of which etcd's etcdctl accepts."""
        flags = self.global_flags
        protective = [each for each in flags.flags.values() if each.guard and each.kind == STRING]
        for flag in protective:
            variable = variable_of(flag.name)
            if self.env.get(variable) and not flags.string(flag.name):
                flags.set(flag, self.env[variable], variable)
        if self._connection.user and not flags.string("username"):
            flags.set(flags.flags["username"], self._connection.user, "ETCDCTL_USER")
        check_variables(flags, protective, self.env)
        check_plaintext(flags, endpoints, TLS_FLAGS)
        for text in dict.fromkeys([text for _, text in flags.mistakes]):
            self.console.error_line(f"Warning: {text}")

    def _discovered(self) -> list[str]:
        """Return the endpoints from DNS discovery, or [] if no `--discovery-srv` domain is set.

        Raises CommandFailed.
        """
        domain = self._connection.domain
        if not domain:
            return []
        insecure = self.global_flags.boolean("insecure-discovery") or bool(
            self.env.get("ETCDCTL_INSECURE_DISCOVERY")
        )
        name = self.env.get("ETCDCTL_DISCOVERY_SRV_NAME", "")
        try:
            return discover_endpoints(domain, name, insecure, self.console.error_line)
        except LookupFailed as error:
            raise CommandFailed(str(error)) from None

    def _settings(self) -> Settings:
        total_s = self.global_flags.seconds("total-timeout")
        return Settings(
            dial_timeout_s=min(total_s or DIAL_TIMEOUT_S, DIAL_TIMEOUT_S),
            header_timeout_s=self.global_flags.seconds("timeout"),
            credentials=self._credentials(),
            tls=self._tls,
            trace=self._trace if self.debug else None,
        )

    def _credentials(self) -> tuple[str, str] | None:
        text = self._connection.user
        return self.name_and_password(text, is_new=False) if text else None

    def name_and_password(self, text: str, *, is_new: bool) -> tuple[str, str]:
        """Split `name:password`, and prompt for the password if it is omitted."""
        name, colon, password = text.partition(":")
        if not colon:
            try:
                if is_new:
                    return name, ask_new_password(self.console, "New password: ")
                return name, ask_password(self.console)
            except CommandError as error:
                raise CommandFailed(str(error)) from None
        return name, password

    def _tls(self) -> ClientTls:
        try:
            return ClientTls(
                "http/1.1",
                ca_file=self._connection.ca_file,
                cert_file=self._connection.cert_file,
                key_file=self._connection.key_file,
                verify=self._connection.verifies,
            )
        except TlsError as error:
            raise CommandFailed(str(error)) from None

    def _sync(self, cluster: Cluster) -> None:
        before = ",".join(cluster.endpoints)
        self._note(f"start to sync cluster using endpoints({before})")
        try:
            sync_endpoints(cluster, self.deadline())
        except NoEndpoints as error:
            self.console.error_line("etcd cluster has no published client endpoints.")
            self.console.error_line(
                f"Try '--no-sync' if you want to access non-published client endpoints({before})."
            )
            raise key_command_error(error, SERVER_ERROR) from None
        except V2Failure as error:
            if is_connecting(error):
                raise key_command_error(error, BAD_CONNECTION) from None
        self._note(f"got endpoints({','.join(cluster.endpoints)}) after sync")

    def _note(self, text: str) -> None:
        if self.debug:
            self.console.error_line(text)

    def _trace(self, url: Url, request: Request) -> None:
        body = "" if request.body is None else f" -d {quote(request.body)}"
        shown = f"{url.scheme}://{url.host}{request.target}"
        self.console.error_line(f"cURL Command: curl -X {request.method} {shown}{body}")

    # -- arguments ---------------------------------------------------------------------------------

    def check_no_arguments(self) -> None:
        """Raise CommandFailed if the command was given arguments."""
        if self.args:
            raise CommandFailed("No arguments accepted")

    def key(self) -> str:
        """Return the first argument. Raises CommandFailed if it is missing."""
        if not self.args:
            raise CommandFailed("Error:  key required", BAD_ARGUMENTS)
        return self.announce_key(self.args[0])

    def announce_key(self, key: str) -> str:
        """Return `key`, after a warning if v2 was only inferred and v3 would use another key."""
        path = clean_path(key).rstrip("/") or "/"
        if path != key and not self.env.get("ETCDCTL_API"):
            self.console.error_line(
                f"Warning: this command or one of its flags exists only in the v2 API, where the "
                f"key {quote(key)} means {quote(path)}. Set ETCDCTL_API to 2 or 3 to choose an API."
            )
        return key

    def value(self) -> str:
        """Return the value to store in a key: the command's second argument or, if there is none,
        the contents of stdin. Raises CommandFailed if stdin is needed but empty."""
        if len(self.args) > 1:
            return self.args[1]
        text = self.console.stdin.read().decode("utf-8", "surrogateescape")
        if not text:
            raise CommandFailed("Error:  value required", BAD_ARGUMENTS)
        return text


def key_command_error(error: V2Failure, code: int) -> CommandFailed:
    """Convert a failure to the error format of commands such as `get` and `set`.

    The message is `Error:  <failure>`. If the cluster is unavailable, details follow on further
    lines.
    """
    detail = f"\n{error.detail()}" if isinstance(error, ClusterUnavailable) else ""
    return CommandFailed(f"Error:  {error}{detail}", code)


@contextlib.contextmanager
def plain_errors(before: str = "") -> Iterator[None]:
    """Convert a V2Failure to the error format of the `member`, `user` and `role` commands.

    The exit code is 1, and the message is `before` plus the failure's text, with no `Error:`
    prefix.
    """
    try:
        yield
    except V2Failure as error:
        raise CommandFailed(f"{before}{error}", ERROR) from None
