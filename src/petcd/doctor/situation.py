"""What all advice of one report is based on, and the steps that send requests to the cluster."""

from collections.abc import Sequence
from datetime import UTC, datetime
from shlex import quote

from petcd.doctor.copies import Copies
from petcd.doctor.findings import Found, Options
from petcd.doctor.steps import SLOW_ETCDCTL, Command, Step, on
from petcd.doctor.survey import Survey, Surveyed
from petcd.wire.maintenance import AlarmType


class Situation:
    """A survey, and its copies of the data. `stamp` makes the names of new files unique."""

    def __init__(self, survey: Survey, options: Options) -> None:
        self.survey = survey
        self.options = options
        self.copies = Copies(survey)
        self.stamp = f"{datetime.fromtimestamp(options.now_s, UTC):%Y%m%dT%H%M%SZ}"

    def affected(self, found: Found) -> Sequence[Surveyed]:
        """Return the members of a finding, or all members if it is about the whole cluster."""
        return found.about or self.survey.members

    @property
    def serving_voter(self) -> Surveyed | None:
        """A member that accepts maintenance requests, preferably the leader."""
        voters = (each for each in self.survey.members if each.status and not each.is_learner)
        return self.survey.leader or next(voters, None)

    @property
    def _calls_on_host(self) -> bool:
        """An installed host has etcdctl.env, which lacks only a user's password login."""
        return self.survey.is_installed and "ETCDCTL_USER" not in dict(self.options.variables)

    def call(self, at: Surveyed, *commands: str) -> list[Step]:
        """Return the steps for client commands that any member can serve, such as `at`."""
        if self._calls_on_host:
            return on([at], *(f". /etc/etcd/etcdctl.env && {command}" for command in commands))
        return self.call_member(at, *commands)

    def call_member(self, at: Surveyed, *commands: str) -> list[Step]:
        """Return the steps that run client commands with the member `at` as their only endpoint.

        The settings are variables, because etcd's etcdctl rejects a flag whose variable is set.
        """
        if self._calls_on_host:
            endpoint = f"ETCDCTL_ENDPOINTS={quote(at.client_url)}"
            return self.call(at, *(f"{endpoint} {command}" for command in commands))
        url = at.url if at.url_error else at.client_url
        variables = (("ETCDCTL_ENDPOINTS", url), *self.options.variables)
        prefix = "".join(f"{name}={quote(value)} " for name, value in variables if value)
        return [Step(Command(prefix + command)) for command in commands]

    def save_snapshots(self, members: Sequence[Surveyed]) -> list[Step]:
        """Return one step for each of the members that can serve a snapshot."""
        steps = []
        for each in members:
            if each.status and not each.is_learner:
                file = f"{each.id:x}-{self.stamp}.db"
                steps += self.call_member(each, f"etcdctl snapshot save {file}")
        return steps

    def defragment(self, at: Surveyed) -> list[Step]:
        """Return the step that only etcd, older releases and a full disk need to free space."""
        return self.call(at, f"{SLOW_ETCDCTL} defrag --cluster")

    def disarm_nospace(self, at: Surveyed) -> list[Step]:
        """Return no step during a CORRUPT alarm, because `alarm disarm` clears every alarm."""
        if {alarm for _, alarm in self.survey.alarms} != {AlarmType.NOSPACE}:
            return []
        return self.call(at, "etcdctl alarm disarm")
