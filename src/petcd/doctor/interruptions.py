"""Keeps the advice of a report from stopping a member that the quorum needs. No I/O.

An operator runs the commands of all findings in a row, and no command waits for a member to return.
All members that a report stops or restarts therefore count as down at the same time, and the other
voters must still include a majority. `petcd apply` checks the quorum itself before each restart.

The exception is a cluster that serves the wrong history, whose quorum the advice is meant to end.
"""

from petcd.doctor.findings import Found
from petcd.doctor.steps import KEEP_RUNNING, Fallback, Kind, Step
from petcd.doctor.survey import NO_LEADER, WAITING, Survey, Surveyed


class Interruptions:
    """The members that one report stops or restarts. Pass the most urgent advice first."""

    def __init__(self, survey: Survey) -> None:
        self._survey = survey
        self._interrupted: set[Surveyed] = set()

    def limit_commands(self, cause: Found, steps: list[Step]) -> list[Step]:
        """Replace each step that would cost the quorum with a comment."""
        if cause.check == "history":
            return steps  # They stop only members of a cluster without writes.
        return [
            step if self._admit(cause, [step]) else Step(KEEP_RUNNING, step.host) for step in steps
        ]

    def limit_fallback(self, cause: Found, fallback: Fallback) -> Fallback:
        """Return all of a fallback or nothing, because its steps depend on each other."""
        if fallback.rebuilds_cluster or self._admit(cause, list(fallback.steps)):
            return fallback
        return Fallback()

    def _admit(self, cause: Found, steps: list[Step]) -> bool:
        hosts = {step.host for step in steps if step.command.kind in (Kind.STOP, Kind.RESTART)}
        members = {each for each in self._survey.members if each.name in hosts}
        absent = self._interrupted | members
        if not all(self._is_dispensable(each, cause, absent) for each in members):
            return False
        self._interrupted = absent
        return True

    def _is_dispensable(self, member: Surveyed, cause: Found, absent: set[Surveyed]) -> bool:
        survey = self._survey
        if member.is_learner:
            return True
        if survey.is_down(member):
            return self._is_confirmed_down(absent)
        if survey.health(member) in (NO_LEADER, WAITING) and not member.has_leader:
            # The next election needs this member, unless its own fault prevents that election.
            return survey.has_quorum or not member.runs_raft or cause.check == "members"
        return survey.has_majority_without(absent)

    def _is_confirmed_down(self, absent: set[Surveyed]) -> bool:
        """A member that seems down may still vote, unless the leader reports its connections."""
        survey = self._survey
        if survey.leader and survey.leader.known.connected:
            return True
        if not any(each.has_leader for each in survey.members):
            return True
        following = [each for each in survey.voters if each.has_leader and each not in absent]
        return len(following) >= survey.quorum
