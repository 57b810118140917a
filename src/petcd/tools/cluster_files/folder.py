"""Creates and maintains the directory of `petcd init`.

    cluster.json              what the cluster is; see `description`
    ca.key  peer-ca.key       the client CA and the peer CA; never copied to members
    ca.pem                    the CA certificates that clients trust
    clients/NAME.pem          a client's key and certificate
    members/NAME/etcd.yaml    a member's configuration
                 server.pem   its key and certificate for the client port
                 ca.pem       the CA certificates for verifying clients
                 peer.pem     its key and certificate for the peer port
                 peer-ca.pem  the CA certificates for verifying peers
                 ssh-address  optional: the destination with which ssh reaches its host

`production` adds the files for backup, authentication and self-replacement.

`ca.key` and `peer-ca.key` determine which CAs the other files must trust, and which CA must have
issued each certificate. A CA rotation replaces the CA's `.key` file first, then updates each of the
other files atomically. If the rotation is interrupted, the certificates and trust bundles on disk
still work together, and running the command again completes the rotation. Certificates that
another CA has issued are the operator's, and are neither renewed nor removed from a trust bundle.
"""

import contextlib
import datetime
import fcntl
import glob
import os
import secrets
import shutil
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from petcd.base.saved_text import decode
from petcd.storage.files import OsFiles, make_directory, replace_file, sync_directory
from petcd.tools.cluster_files.authority import (
    CLIENT,
    PEER,
    SERVER,
    Authority,
    Identity,
    Unusable,
    certificates_in,
    common_name,
    has_foreign_identity,
    is_foreign,
)
from petcd.tools.cluster_files.inheritance import inherited, majority
from petcd.tools.cluster_files.members import (
    LOCAL,
    PlannedMember,
    checked_ssh_address,
    configuration,
    directory_of,
    member_of,
    settings,
)
from petcd.tools.cluster_files.settings_file import SettingsFile

FOLDER = "petcd-tls"
DAYS = 365
DESCRIPTION = "cluster.json"
CONFIGURATION = "etcd.yaml"
BACKUP_KEY = "backup.key"
ROOT_CERTIFICATE = "root.pem"
SSH_ADDRESS = "ssh-address"
JOIN_FILES = ("join-cert-file", "join-key-file")
UNFINISHED = ".part"
"""The subdirectory in which `create` builds all files before it moves them into place. While this
subdirectory exists, the files next to it may be incomplete."""
CREATED = (
    "members",
    "clients",
    "ca.pem",
    BACKUP_KEY,
    "root-password",
    DESCRIPTION,
    "peer-ca.key",
    "ca.key",
)
"""The top-level names that `create` produces, in the order in which it moves them into place.
`ca.key` is last, so its presence shows that all other files are in place."""


class Role(NamedTuple):
    """Describes the client CA or the peer CA.

    `title` is the CA's name, and `key` is the file with its key and certificate. `trusted` holds
    glob patterns for the trust bundles that contain the CA's certificate, and `identities` holds
    glob patterns for the certificates that the CA issues.
    """

    title: str
    key: str
    trusted: tuple[str, ...]
    identities: tuple[str, ...]


ROLES = (
    Role(
        "petcd client CA",
        "ca.key",
        ("ca.pem", "members/*/ca.pem"),
        ("members/*/server.pem", "members/*/root.pem", "clients/*.pem"),
    ),
    Role("petcd peer CA", "peer-ca.key", ("members/*/peer-ca.pem",), ("members/*/peer.pem",)),
)


class FolderError(ValueError):
    """An operation on the `petcd init` directory cannot proceed. The one-line message tells the
    user how to fix the problem."""


class Entry(NamedTuple):
    """Describes one certificate in the `petcd init` directory. `authority` is the common name of
    the CA that issued the certificate."""

    path: str
    name: str
    hosts: list[str]
    authority: str
    expires: datetime.datetime
    expires_soon: bool

    @property
    def is_authority(self) -> bool:
        return self.authority == self.name


@dataclass(frozen=True, slots=True)
class Hosts:
    """The paths of the configuration directory and the data directory on the members' hosts.

    An empty string selects the default path.
    """

    config_dir: str = ""
    data_dir: str = ""


@dataclass(slots=True)
class Folder:
    """The directory of configuration files and certificates that `petcd init` generates.

    `path` is the directory's absolute path. `written` lists the files that the current command has
    created or replaced, relative to `path`. Methods raise FolderError or OSError if they fail.
    `description.load` sets `days`, `own_days` and `is_production`.
    """

    path: str
    now: datetime.datetime
    days: int = DAYS
    own_days: dict[str, int] = field(default_factory=dict)
    is_production: bool = False
    written: list[str] = field(default_factory=list)

    @property
    def exists(self) -> bool:
        """Whether the directory was created completely. The CAs' keys may be kept elsewhere."""
        if os.path.exists(self.at(ROLES[0].key)):
            return True
        return os.path.exists(self.at(DESCRIPTION)) and not os.path.exists(self.at(UNFINISHED))

    def lifetime(self, path: str = "") -> datetime.timedelta:
        """Return the validity period of a new certificate in the file `path`."""
        return datetime.timedelta(days=self.own_days.get(path, self.days))

    # -- making and adding -------------------------------------------------------------------------

    def create(
        self,
        members: Sequence[PlannedMember],
        clients: Sequence[str],
        hosts: Hosts,
        extend: Callable[[Folder], None] = lambda part: None,
    ) -> None:
        """Create all files of a new cluster, or none of them if a step fails.

        The directory may already exist if it is empty, for example because it is a mount point.
        `extend` may change the files before they are moved into place.
        """
        is_new = not os.path.lexists(self.path)
        make_directory(self.path)
        with self.locked():
            names = set(os.listdir(self.path)) - {"lost+found"}
            if names and UNFINISHED not in names:
                raise FolderError(f"{self.path} is not empty: choose another directory")
            self._clear()
            part = Folder(self.at(UNFINISHED), self.now, self.days)
            make_directory(part.path)
            try:
                part._fill(members, clients, hosts, self.path)
                extend(part)
                for name in CREATED:
                    if os.path.exists(part.at(name)):
                        os.rename(part.at(name), self.at(name))
                os.rmdir(part.path)
            except BaseException:
                self._clear()
                if is_new:
                    os.rmdir(self.path)
                raise
            sync_directory(self.path)

    def _clear(self) -> None:
        """Remove the files of an interrupted `create`."""
        for name in (*CREATED, UNFINISHED):
            OsFiles().remove(self.at(name))

    def _fill(
        self,
        members: Sequence[PlannedMember],
        clients: Sequence[str],
        hosts: Hosts,
        final_path: str,
    ) -> None:
        for role in ROLES:
            self.write(role.key, Authority.make(role.title, self.now).identity.pem())
        self.write("ca.pem", self._authority(ROLES[0]).trusted())
        token = f"petcd-{secrets.token_hex(4)}"
        for member in members:
            values = _placed(member, members, hosts, final_path, token=token, state="new")
            self.add_member(member, values)
        for name in clients:
            self.add_client(name, f"clients/{name}.pem")

    def add(
        self,
        members: Sequence[PlannedMember],
        clients: Sequence[str],
        hosts: Hosts,
        replaced: Sequence[dict[str, Any]] = (),
        backup_dir: str = "",
    ) -> None:
        """Add clients, and members that will join the running cluster.

        New members get the settings that the others share. If fewer than two others remain, the
        settings of the `replaced` members help to tell shared settings from individual ones.
        """
        if len(members) > 1 and not self.is_production:
            raise FolderError(
                "members must join a running cluster one at a time: pass one --member"
            )
        self.check_additions(members, clients)
        known = list(self.configurations().values())
        models = known if len(known) > 1 else [*known, *replaced]
        if self.is_production:
            hosts = _hosts_like(models, hosts)
        own = {"backup-dir": backup_dir} if backup_dir else {}
        for member in members:
            cluster = [*map(member_of, known), member]
            token = str(models[0]["initial-cluster-token"]) if models else ""
            values = _placed(member, cluster, hosts, self.path, token=token, state="existing")
            if self.is_production:
                values = inherited(models, values | own)
            self.add_member(member, values)
        for name in clients:
            self.add_client(name, f"clients/{name}.pem")

    def check_additions(self, members: Sequence[PlannedMember], clients: Sequence[str]) -> None:
        """Raise FolderError if one of the members or clients already has files."""
        names = [f"clients/{name}.pem" for name in clients]
        for name in [*names, *(f"members/{member.name}" for member in members)]:
            if os.path.lexists(self.at(name)):
                raise FolderError(f"{self.at(name)} already exists: use --renew to reissue it")

    def check_can_issue(self) -> None:
        """Raise ValueError or OSError if a CA has expired, or if its key is not here."""
        for role in ROLES:
            self._sign(self._authority(role), "test", [], CLIENT, "")

    def add_member(self, member: PlannedMember, values: dict[str, Any]) -> None:
        """Write a member's files to a temporary directory, then rename it into place."""
        part, final = f"members/.{member.name}.part", f"members/{member.name}"
        shutil.rmtree(self.at(part), ignore_errors=True)
        clients, peers = (self._authority(role) for role in ROLES)
        everywhere = list(dict.fromkeys([*member.hosts, *LOCAL]))
        # A member checks that the source address of an incoming peer connection is listed in the
        # peer's certificate. If the members share one machine, the source address can be any of the
        # loopback addresses in LOCAL, so the peer certificate must list them all.
        hosts = everywhere if member.is_local else member.hosts
        server = self._sign(clients, member.name, everywhere, SERVER, f"{final}/server.pem")
        texts = {
            "ca.pem": clients.trusted(),
            "server.pem": server.pem(),
            "peer-ca.pem": peers.trusted(),
            "peer.pem": self._sign(peers, member.name, hosts, PEER, f"{final}/peer.pem").pem(),
            CONFIGURATION: configuration(values),
        }
        make_directory(self.at(part))
        for name, text in texts.items():
            replace_file(self.at(f"{part}/{name}"), text)
            self.written.append(f"{final}/{name}")
        os.rename(self.at(part), self.at(final))
        sync_directory(self.at("members"))

    def add_client(self, name: str, path: str) -> None:
        """Issue a client certificate for the user `name` into the file `path`."""
        make_directory(os.path.dirname(self.at(path)))
        identity = self._sign(self._authority(ROLES[0]), name, [], CLIENT, path)
        self.write(path, identity.pem())

    def _sign(
        self, authority: Authority, name: str, hosts: Sequence[str], uses: Sequence[Any], path: str
    ) -> Identity:
        lifetime = self.lifetime(path)
        return authority.sign(name, hosts=hosts, uses=uses, lifetime=lifetime, now=self.now)

    # -- renewing ----------------------------------------------------------------------------------

    def renew(self, *, everything: bool) -> None:
        """Renew the certificates that have less than a third of their validity period left.

        If `everything` is true, renew all member and client certificates.
        """
        for role in ROLES:
            self._reconcile(
                role, self._authority(role), lambda old: everything or self._is_due(old)
            )

    def renew_future_clients(self) -> None:
        """Reissue the client certificates that a wrong clock has made valid only in the future."""
        authority = self._authority(ROLES[0])
        for path in self._issued(["clients/*.pem"]):
            with contextlib.suppress(FolderError):
                if (old := self._identity(path)).certificate.not_valid_before_utc > self.now:
                    self.write(path, authority.renew(old, self.lifetime(path), self.now).pem())

    def _is_due(self, old: Identity) -> bool:
        return old.expires_soon(self.now)

    def change_authorities(self) -> None:
        """Start a CA rotation: new CAs reissue all certificates, and the old CAs stay trusted."""
        found = {role: self._authority(role) for role in ROLES}
        in_change = all(authority.former for authority in found.values())
        for role, authority in found.items():
            if not authority.identity.is_valid_at(self.now):  # The clock was wrong: start again.
                authority = authority.predecessor(read(self.at(role.key))) or authority
            if not authority.former:
                old, authority = authority, authority.successor(role.title, self.now)
                old_key = old.identity.key_pem() if authority.former else b""
                self.write(role.key, authority.identity.pem() + old_key)
            self._reconcile(role, authority)
        if in_change and not self.written:
            raise FolderError("a CA rotation is already in progress: finish it with --end-old-ca")

    def end_former_authorities(self) -> None:
        """Finish a CA rotation: remove the old CAs from all files."""
        found = {role: self._authority(role) for role in ROLES}
        if not any(authority.former for authority in found.values()):
            raise FolderError("no CA rotation is in progress: start one with --new-ca")
        for role, authority in found.items():
            for path in self._issued(role.identities):
                if not authority.has_signed(self._identity(path)):
                    raise FolderError(f"{self.at(path)} was issued by the old CA: repeat --new-ca")
        for role, authority in found.items():
            self._reconcile(role, authority.without_former())
            # Write the CA's `.key` file last. The rotation counts as finished once that file no
            # longer contains the old CA.
            self.write(role.key, authority.without_former().identity.pem())

    def _reconcile(
        self, role: Role, authority: Authority, is_due: Callable[[Identity], bool] = lambda _: False
    ) -> None:
        """Update the files of one CA: first its trust bundles, then the certificates that it
        issues.

        A certificate is reissued if `authority` did not sign it, or if `is_due` returns True for
        it.
        """
        self.update_bundles(role, authority)
        for path in self._issued(role.identities):
            old = self._identity(path)
            if is_due(old) or not authority.has_signed(old):
                new = authority.renew(old, self.lifetime(path), self.now)
            else:
                new = old._replace(others=authority.cross_certificates)
            self.write(path, new.pem())

    def update_bundles(self, role: Role, authority: Authority | None = None) -> None:
        """Make the trust bundles list `authority`, or else the CAs of the role's key file."""
        trusted = (authority or self._authority(role)).trusted()
        for path in self._files(role.trusted):
            foreign = filter(is_foreign, certificates_in(read(self.at(path))))
            self.write(path, trusted + b"".join(foreign))

    def has_unused_authority(self) -> bool:
        """Whether a rebuild has made a CA that has not issued the members' certificates yet."""
        found = {role: self._authority(role) for role in ROLES}
        return any(
            not authority.has_signed(self._identity(path))
            for role, authority in found.items()
            if authority.former and not authority.cross_certificates
            for path in self._issued(role.identities)
        )

    # -- looking -----------------------------------------------------------------------------------

    def entries(self) -> list[Entry]:
        """List the CA certificates, followed by all other certificates."""
        paths = [role.key for role in ROLES]
        paths += self._issued([pattern for role in ROLES for pattern in role.identities])
        return [self._entry(path) for path in paths]

    def _entry(self, path: str) -> Entry:
        found = self._identity(path)
        issuer, expires = (
            common_name(found.certificate.issuer),
            found.certificate.not_valid_after_utc,
        )
        return Entry(path, found.name, found.hosts, issuer, expires, found.expires_soon(self.now))

    def member_lifetimes(self) -> list[datetime.timedelta]:
        """Return the validity period of each certificate that was issued for a member."""
        paths = self._issued([f"members/*/{name}.pem" for name in ("server", "peer", "root")])
        return [self._identity(path).lifetime for path in paths]

    def a_client(self) -> str:
        """Return a client for printed commands. Prefer root, which may run every command."""
        names = [os.path.basename(path) for path in self._files(["clients/*.pem"])]
        return names[0].removesuffix(".pem") if names and "root.pem" not in names else "root"

    def configurations(self, group: str = "members") -> dict[str, dict[str, Any]]:
        """Read each member's configuration file. The result is keyed by member name."""
        found = {}
        for path in self._files([f"{group}/*/{CONFIGURATION}"]):
            try:
                values = SettingsFile(self.at(path), read(self.at(path))).values
                member_of(values)
                directory_of(values)
            except (KeyError, TypeError, ValueError) as error:
                reason = " ".join(str(error).split())
                raise FolderError(
                    f"{self.at(path)} is not a valid member configuration: {reason}"
                ) from None
            if self.is_production and path.split("/")[1] != str(values["name"]):
                raise FolderError(
                    f"{self.at(path)} has the name {values['name']}; correct the name, or move "
                    "that directory away if it is a copy"
                )
            found[str(values["name"])] = values
        return found

    def _files(self, patterns: Sequence[str]) -> list[str]:
        return [path for each in patterns for path in sorted(glob.glob(each, root_dir=self.path))]

    def _issued(self, patterns: Sequence[str]) -> list[str]:
        paths = self._files(patterns)
        return [path for path in paths if not has_foreign_identity(read(self.at(path)))]

    def _authority(self, role: Role) -> Authority:
        return Authority(self._identity(role.key))

    def _identity(self, path: str) -> Identity:
        try:
            return Identity.read(read(self.at(path)))
        except Unusable as error:
            raise FolderError(f"{self.at(path)} cannot be used: {error}") from None

    # -- SSH addresses -----------------------------------------------------------------------------

    def ssh_address(self, name: str, peer_url: str = "") -> str:
        """Return the SSH destination of a present or retired member, or "" if it has none.

        A present member may have a retired member's name. `peer_url` tells the two apart.
        """
        path = self._ssh_address_path(name, peer_url)
        if not (path and os.path.exists(self.at(path))):
            return ""
        try:
            return checked_ssh_address(decode(read(self.at(path))).strip())
        except ValueError as error:
            raise FolderError(f"{self.at(path)}: {error}") from None

    def set_ssh_addresses(self, addresses: Mapping[str, str]) -> None:
        """Store the SSH destinations of present or retired members. "" removes a destination."""
        for name, address in addresses.items():
            path = self._ssh_address_path(name)
            assert path, name
            if address:
                self.write(path, f"{address}\n".encode())
            else:
                OsFiles().remove(self.at(path))

    def _ssh_address_path(self, name: str, peer_url: str = "") -> str:
        for group in "members", "retired":
            values = self.configurations(group).get(name)
            if values and peer_url in ("", member_of(values).place.peer_url):
                return f"{group}/{name}/{SSH_ADDRESS}"
        return ""

    # -- files -------------------------------------------------------------------------------------

    def at(self, name: str) -> str:
        """Return the absolute path of a file in the directory."""
        return os.path.join(self.path, name)

    def write(self, name: str, text: bytes) -> None:
        """Replace a file atomically, unless it already has this content."""
        old = read(self.at(name)) if os.path.exists(self.at(name)) else None
        if old != text:
            replace_file(self.at(name), text)
            if old is None or old.replace(b"\r\n", b"\n") != text:
                self.written.append(name)

    @contextlib.contextmanager
    def locked(self) -> Iterator[None]:
        """Lock the directory against concurrent runs of `petcd init` and `petcd apply`."""
        fd = os.open(self.path, os.O_RDONLY | os.O_CLOEXEC)
        try:
            fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
            yield
        except BlockingIOError:
            raise FolderError(
                f"{self.path} is locked by another petcd apply or petcd init: retry later"
            ) from None
        finally:
            os.close(fd)


def read(path: str) -> bytes:
    """Return a file's content. Raises OSError."""
    with open(path, "rb") as file:
        return file.read()


def _hosts_like(others: Sequence[dict[str, Any]], hosts: Hosts) -> Hosts:
    """Fill in the directories that most of the existing members use."""
    configs = [os.path.dirname(directory_of(each)) for each in others]
    datas = [os.path.dirname(str(each.get("data-dir", ""))) for each in others]
    return Hosts(
        hosts.config_dir or majority(configs) or "", hosts.data_dir or majority(datas) or ""
    )


def _placed(
    member: PlannedMember,
    cluster: Sequence[PlannedMember],
    hosts: Hosts,
    path: str,
    *,
    token: str,
    state: str,
) -> dict[str, Any]:
    """Build a member's settings, and choose its configuration and data directories.

    Directories that are set in `hosts` take precedence. Otherwise, a member on a loopback address
    uses its configuration inside `path` (the `petcd init` directory) and stores its data next to
    `path`. Any other member uses /etc/etcd and /var/lib/etcd.
    """
    here = os.path.join(path, "members"), os.path.dirname(path)
    config_dir, data_dir = here if member.is_local else ("/etc/etcd", "/var/lib/etcd")
    return settings(
        member,
        cluster,
        folder=os.path.join(hosts.config_dir or config_dir, member.name),
        data_dir=os.path.join(hosts.data_dir or data_dir, f"{member.name}.etcd"),
        token=token,
        state=state,
    )
