"""The faults of generated.toml and reported.toml. A finding names a fault only if it has the right
host and the right cause: "m2 does not respond" does not name the full disk that ended m2."""

import re
import tomllib
from dataclasses import dataclass
from pathlib import Path

from faults.incidents.site import Json, Node, Site

SETS = ("first", "second", "third", "fourth", "fifth", "sixth", "seventh", "eighth")


@dataclass(frozen=True, slots=True)
class Kind:
    """A fault. Its scripts run in bash, with the functions of on_hosts/functions.sh.

    Attributes:
        named_by: A regular expression for the `statement` of a finding that names the fault.
        inject: The script that causes the fault.
        firewall: nftables rules for the victim, each after the name of its hook.
        before: A script that runs on the victim before the healthy cluster starts.
        undo: The manual work that ends the fault. Without it, the advice's commands must end it.
        on: Where `inject` and `undo` run: `victim`, `peer`, `other` or `admin`. The peer is the
            leader, unless the victim is.
        effect: A script for the victim that succeeds while the fault lasts. By default, the fault
            lasts while a read or a write through the victim fails.
        traits: The topics in `falsehoods.CLAIMS` that are true, and any of these words:
            `stopped` (the member is killed for the injection, and then started),
            `data` (the member no longer has its data, and may repair itself at any time),
            `leader`, `named` or `numbered` (the victim leads, or its URLs have a name or an
            address), `shared` (there is no single victim), `involves-peer`,
            `everywhere-before` (`before` runs on all hosts), and
            one of `SETS` (the default is `first`).
        settle_s: The least time between the injection and the first report.
        weight: The relative frequency in generated incidents.
        source: The public report of the incident.
        cause: What really happened.
    """

    named_by: str
    inject: str = ""
    firewall: str = ""
    before: str = ""
    undo: str = ""
    on: str = "victim"
    effect: str = ""
    traits: str = ""
    settle_s: int = 20
    weight: int = 1
    source: str = ""
    cause: str = ""

    def has(self, trait: str) -> bool:
        return trait in self.traits.split()


def _read(name: str) -> dict[str, Kind]:
    tables = tomllib.loads(Path(__file__).with_name(name).read_text())
    return {name: Kind(**table) for name, table in tables.items()}


GENERATED, REPORTED = _read("generated.toml"), _read("reported.toml")
KINDS = GENERATED | REPORTED


def statement(finding: Json) -> str:
    """Return what a finding asserts. Its advice does not count, because advice may list guesses."""
    return " ".join([finding["code"], finding["problem"], *map(str, finding["params"].values())])


class Fault:
    """One kind of fault on one host. `peers` are the other two hosts, the leader first."""

    def __init__(self, site: Site, kind: Kind, victim: Node, peers: list[Node]) -> None:
        self.kind, self.victim, self.peer = kind, victim, peers[0]
        self.awaits_undo = bool(kind.undo or kind.firewall)
        self.is_undone = False
        self._places = {"victim": victim, "peer": peers[0], "other": peers[1], "admin": site.admin}
        self._variables = {
            "VICTIM": victim.host.name,
            "ADDRESS": victim.host.address,
            "URL": victim.url,
            "ID": victim.member_id,
            "PEER_URL": peers[0].url,
            "PEER": peers[0].host.address,
            "OTHER": peers[1].host.address,
        }

    def _run(self, script: str) -> None:
        for place in self.kind.on.split() if script else ():
            self._places[place].run(script, self._variables)

    def inject(self) -> None:
        if self.kind.firewall:
            rules = re.sub(r"\$(\w+)", lambda found: self._variables[found[1]], self.kind.firewall)
            self.victim.host.filter_packets(*rules.split(";"))
        self._run(self.kind.inject)

    def undo(self) -> None:
        if self.kind.firewall:
            self.victim.host.filter_packets()
        self._run(self.kind.undo)
        self.awaits_undo, self.is_undone = False, True

    def has_effect(self, failing: set[Node]) -> bool:
        """Whether the fault is at work, given the members through which a request has failed."""
        if not self.kind.effect:
            return self.victim in failing
        return not self.is_undone and self.victim.succeeds(self.kind.effect, self._variables)

    def is_named_by(self, finding: Json) -> bool:
        text = statement(finding)
        pattern = self.kind.named_by.replace("$PEER_ALIAS", self.peer.alias_pattern)
        is_about = self.kind.has("shared") or self.victim.is_mentioned(text)
        return is_about and re.search(pattern, text, re.IGNORECASE | re.DOTALL) is not None
