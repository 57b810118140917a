"""Performs one sequence in private namespaces: `python -m faults.disasters.trial LOGS [BINARIES]`.

The sequence is read from stdin, and the outcome is written to `LOGS/outcome.json`. BINARIES is the
directory of an etcd. Without it, the members are forks of this process, and run the petcd on the
import path. A fork saves the imports, which are most of a member's CPU time in a run.

No other process can take a port of the private network while a member is down.
"""

import gc
import os
import sys
from contextlib import suppress
from importlib import import_module
from pathlib import Path

from faults.disasters import security
from faults.disasters.clients import SETTLE_S, Clients
from faults.disasters.hosts import Host
from faults.disasters.site import Json, Site
from faults.disasters.steps import Action, Sequence, Step, decode_sequence
from faults.disasters.verdict import Outcome
from faults.namespaces import die_with_parent, isolate, mount_memory

BOOTSTRAP_TIMEOUT_S = 60.0
# How long a member may take to notice that its directory was deleted or covered.
NOTICE_S = 5.0
# etcd notices a deleted directory only when it looks for old files, every 30 seconds. Until then it
# serves, which must not count as the end of the run.
PURGE_INTERVAL_S = 32.0
# etcd rejects a membership change until the members have been connected for five seconds.
MEMBERSHIP_TIMEOUT_S = 15.0
# A --join member with an empty disk waits for a late volume before it replaces its old ID.
JOIN_TIMEOUT_S = 90.0
# petcd waits one request timeout for silent peers before it acts on the force flag.
SILENT_PEERS_S = 15.0
# The time in which the surviving members connect to a forced member, before any client does.
RECONNECT_S = 0.7
WRITE_ROUNDS = 40
_TOKEN = "original"
_TLS_MODULES = ("transport.tls.self_check", "transport.tls.server_session", "server.login.jwt_keys")
_NEED_TIME = (
    *(Action.BOOT, Action.BOOT_UNUSED, Action.CUT, Action.SILENCE),
    *(Action.LEAD, Action.DEFRAGMENT, Action.PROMOTE),
)


class SetupFailed(Exception):
    """The cluster did not start before any disaster."""


def _initial_cluster(hosts: list[Host]) -> str:
    return "--initial-cluster=" + ",".join(f"{host.member_name}={host.peer_url}" for host in hosts)


class Trial:
    """The operator and the disasters. A step that cannot succeed is logged and skipped."""

    def __init__(self, site: Site, sequence: Sequence, *, joins: bool) -> None:
        self.site, self.sequence, self.joins = site, sequence, joins
        self.clients = Clients(site)
        self._snapshot = site.root / "snapshot.db"
        self._before_snapshot: set[str] = set()
        self._pids_without_data: set[int] = set()
        initial = [site.hosts[number + 1] for number in range(sequence.size)]
        self._original_flags = (
            [*self._join(initial), f"--bootstrap-expect={len(initial)}"]
            if joins
            else [_initial_cluster(initial), f"--initial-cluster-token={_TOKEN}"]
        )
        for host in initial:
            host.cluster_flags = self._original_flags

    def _join(self, hosts: list[Host]) -> list[str]:
        login = security.join_flags() if self.sequence.is_secure else []
        return ["--join=" + ",".join(host.url for host in hosts), *login]

    def _enable_authentication(self) -> None:
        """Retry each call, because a new cluster can still change its leader."""
        site, host, password = self.site, self.site.hosts[1], security.PASSWORD
        for _ in range(5):
            site.call(host, "auth/user/add", name="root", password=password)
            site.call(host, "auth/role/add", name="root")
            site.call(host, "auth/user/grant", user="root", role="root")
            site.call(host, "auth/enable")
            if login := site.call(host, "auth/authenticate", name="root", password=password):
                site.token = login["token"]
                return
        raise SetupFailed("authentication could not be enabled")

    def run(self) -> Outcome:
        site, clients = self.site, self.clients
        for number, step in enumerate(self.sequence.steps):
            clients.step = number
            site.say(f"{number}. {step}")
            for host in site.hosts.values():
                host.note(f"{number}. {step}")
                host.exits = 0
            is_effective = self._perform(step)
            if number == 0 and len(clients.settle(BOOTSTRAP_TIMEOUT_S)) < self.sequence.size:
                raise SetupFailed("the initial members did not form a cluster")
            if number == 0 and self.sequence.is_secure:
                self._enable_authentication()
            if is_effective:
                clients.settle()
            clients.write_everywhere()
            for host in site.hosts.values():
                host.is_unused &= step.action is Action.BOOT_UNUSED
        site.wait(
            lambda: self._pids_without_data.isdisjoint(host.pid for host in site.powered()),
            PURGE_INTERVAL_S,
        )
        site.say("the end")
        return clients.observe_end()

    def _perform(self, step: Step) -> bool:
        """Perform a step, and return whether the running members need time to react."""
        hosts = [self.site.hosts[number] for number in step.hosts]
        peers = [self.site.hosts[number] for number in step.peers]
        action, was_running = step.action, any(host.is_powered for host in hosts)
        if action in (Action.WIPE, Action.DELETE, Action.ROLL_BACK):
            self._pids_without_data.update(host.pid for host in hosts if host.pid)
            with self.clients.erasing():
                for host in hosts:
                    (host.roll_back if action is Action.ROLL_BACK else host.wipe)()
        elif action in (Action.RESTORE, Action.RESTORE_SAME_TOKEN):
            self._restore(
                hosts, f"step-{self.clients.step}" if action is Action.RESTORE else _TOKEN
            )
        elif action is Action.REBUILD:
            self._rebuild(hosts)
        elif action is Action.WRITE:
            all(self.clients.write(hosts) for _ in range(WRITE_ROUNDS))
        elif action in (Action.ADD, Action.ADD_LEARNER):
            self._add(hosts[0], peers, is_learner=action is Action.ADD_LEARNER)
        elif action is Action.PROMOTE:
            self._promote(hosts[0], peers[0])
        else:
            for host in hosts:
                self._perform_on(host, action)
        if was_running and action in (Action.DELETE, Action.MOUNT):
            self.site.wait(lambda: all(host.exits for host in hosts), NOTICE_S)
            return True
        return action in _NEED_TIME

    def _perform_on(self, host: Host, action: Action) -> None:
        match action:
            case Action.BOOT | Action.BOOT_UNUSED:
                host.is_unused = action is Action.BOOT_UNUSED
                host.power_on()
            case Action.SILENCE:
                host.silence()
            case Action.REINSTALL:
                with self.clients.erasing():
                    host.wipe()
                host.cluster_flags, host.is_forced = self._original_flags, False
            case Action.RENAME:
                host.member_name = f"{host.name}-{self.clients.step}"
            case Action.CUT:
                host.power_off()
            case Action.LEAD:
                self._move_leader(host)
            case Action.IMAGE:
                host.take_image()
            case Action.UNMOUNT:
                host.unmount_volume()
            case Action.MOUNT:
                host.mount_volume()
            case Action.DEFRAGMENT:
                self.site.call(host, "maintenance/defragment")
            case Action.SET_FLAG | Action.CLEAR_FLAG:
                host.is_forced = action is Action.SET_FLAG
            case Action.RECOVER | Action.FORCE:
                self._recover(host, reads_log=action is Action.RECOVER)
            case Action.SNAPSHOT:
                self._save_snapshot(host)
            case _:
                raise AssertionError(action)

    def _move_leader(self, host: Host) -> None:
        status = self.site.call(host, "maintenance/status")
        if status and status.get("leader") != (target := status["header"]["member_id"]):
            for each in self.site.powered():  # Only the leader accepts the request.
                self.site.call(each, "maintenance/transfer-leadership", targetID=target)

    def _restart(self, host: Host, *, is_forced: bool) -> bool:
        host.power_off()
        host.is_forced, host.exits = is_forced, 0
        host.power_on()
        self.site.wait(lambda: host.exits or host.accepts_peers(), SILENT_PEERS_S)
        if any(each.is_learner or each.is_unused for each in self.site.powered()):
            self.site.pause(RECONNECT_S)
        return host in self.clients.settle()

    def _recover(self, host: Host, *, reads_log: bool) -> None:
        self.clients.given_up |= self.clients.acknowledged.keys() - host.stored_values()
        was_forced = host.was_forced
        if not self._restart(host, is_forced=True) and was_forced and reads_log:
            # A server cannot tell this restart from a power cut with a forgotten flag. If the
            # server ignores the flag, the operator shows the intent by setting the flag again.
            self.site.say("  the flag had no effect; restarting without it, and then with it")
            self._restart(host, is_forced=False)
            self._restart(host, is_forced=True)

    def _add(self, host: Host, peers: list[Host], *, is_learner: bool) -> None:
        """Add a member as the manual says. The operator does nothing if the cluster is down."""
        serving = [each for each in self.clients.settle() if each in peers]
        if not serving:
            self.site.say("  skipped, because the cluster is down")
            return
        if self.joins and not is_learner:
            if not any(peer.url in flag for peer in serving for flag in host.cluster_flags):
                host.cluster_flags = self._join([*peers, host])
        elif listed := self._register(host, serving[0], is_learner):
            host.cluster_flags = [_initial_cluster(listed), "--initial-cluster-state=existing"]
        else:
            self.site.say("  skipped, because the cluster rejects the membership change")
            return
        with self.clients.erasing():
            host.wipe()
        host.is_forced, host.is_learner = False, is_learner
        host.power_on()
        if is_learner:
            self.site.wait(lambda: "name" in self._listed(host, serving[0]), MEMBERSHIP_TIMEOUT_S)
            return
        self.clients.settle(JOIN_TIMEOUT_S if self.joins else 2 * SETTLE_S, only=host)
        self.site.wait(
            lambda: not self._listed(host, serving[0]).get("isLearner"), MEMBERSHIP_TIMEOUT_S
        )

    def _listed(self, host: Host, contact: Host) -> Json:
        """Return the host's entry in the member list of `contact`, or an empty entry."""
        members = (self.site.call(contact, "cluster/member/list") or {}).get("members", ())
        self.site.pause(0.25)
        return next((each for each in members if host.peer_url in each["peerURLs"]), {})

    def _promote(self, host: Host, contact: Host) -> None:
        deadline_s = self.site.now_s + MEMBERSHIP_TIMEOUT_S
        while (member := self._listed(host, contact)).get("isLearner"):
            if self.site.now_s > deadline_s:
                self.site.say("  skipped, because the cluster rejects the promotion")
                return
            self.site.call(contact, "cluster/member/promote", ID=member["ID"])
        host.is_learner = False

    def _register(self, host: Host, contact: Host, is_learner: bool) -> list[Host]:
        """Remove the host's old member, add a new member, and return the hosts of all members."""
        site, deadline_s = self.site, self.site.now_s + MEMBERSHIP_TIMEOUT_S
        while site.now_s < deadline_s:
            for member in (site.call(contact, "cluster/member/list") or {}).get("members", ()):
                if host.peer_url in member["peerURLs"]:
                    site.call(contact, "cluster/member/remove", ID=member["ID"])
            if added := site.call(
                contact, "cluster/member/add", peerURLs=[host.peer_url], isLearner=is_learner
            ):
                urls = {url for member in added["members"] for url in member["peerURLs"]}
                return [each for each in site.hosts.values() if each.peer_url in urls]
            site.pause(0.5)
        return []

    def _save_snapshot(self, host: Host) -> None:
        words = ("etcdctl", f"--endpoints={host.url}", "snapshot", "save", str(self._snapshot))
        login = security.etcdctl_flags(self.site.logs) if self.sequence.is_secure else []
        if host in self.clients.read() and self.site.run(*words, *login):
            self._before_snapshot = set(self.clients.acknowledged)
        else:
            self.site.say("  the snapshot failed")

    def _rebuild(self, hosts: list[Host]) -> None:
        self._save_snapshot(hosts[0])
        for host in hosts:
            host.power_off()
        self._restore(hosts, _TOKEN)
        self._snapshot.unlink(missing_ok=True)
        for host in hosts:
            host.power_on()
        self.clients.settle(BOOTSTRAP_TIMEOUT_S)

    def _restore(self, hosts: list[Host], token: str) -> None:
        if not self._snapshot.exists():
            self.site.say("  skipped, because there is no snapshot")
            return
        self.clients.given_up |= self.clients.acknowledged.keys() - self._before_snapshot
        flags = [_initial_cluster(hosts), f"--initial-cluster-token={token}"]
        with self.clients.erasing():
            for host in hosts:
                host.wipe()
                host.is_forced = False
                host.cluster_flags = host.cluster_flags if self.joins else flags
                words = ("snapshot", "restore", str(self._snapshot), *host.identity_flags(), *flags)
                if not self.site.run("etcdutl", *words):
                    raise SetupFailed(f"the restore failed on {host.name}")


def main(logs: Path, binaries: str) -> None:
    sequence = decode_sequence(sys.stdin.read())
    isolate()
    die_with_parent()
    (root := logs / "disks").mkdir()
    mount_memory(root, 4096)
    os.chdir(root)
    if not binaries:
        print("testing", import_module("petcd.cli.etcd_member").__file__)
        for name in _TLS_MODULES if sequence.is_secure else ():
            with suppress(ImportError):  # in an earlier release
                import_module(f"petcd.{name}")
        gc.freeze()
    count = max(max(step.hosts) for step in sequence.steps)
    site = Site(root, logs, binaries, count, sequence.is_secure)
    try:
        outcome = Trial(site, sequence, joins=sequence.joins and not binaries).run()
    finally:
        for host in site.hosts.values():
            with suppress(OSError):
                host.power_off()
    site.say(f"{outcome}; CPU time: {sum(os.times()[:4]):.1f} s")
    (logs / "outcome.json").write_text(outcome.encode())


if __name__ == "__main__":
    main(Path(sys.argv[1]), "".join(sys.argv[2:]))
