"""Campaigns: requesting, counting and granting votes.

    PRE_ELECTION   checks whether the node would win, without changing any term or vote
                   (dissertation section 9.6)
    ELECTION       starts a new term and requests a vote from every voter (Raft section 5.2)
    TRANSFER       an election without a pre-vote, requested by the old leader; voters respond
                   even if they still hear from that leader (dissertation section 3.10)

A candidate's own vote counts only once it is durable, so the candidate sends itself a vote
response, which is delivered only after the vote has been persisted.
"""

from __future__ import annotations

from typing import Final

from petcd.core.raft.core import Raft
from petcd.core.raft.kinds import MESSAGE_TYPE_NAMES, MessageType, StateType
from petcd.core.raft.logger import DEBUG, INFO, WARNING
from petcd.core.raft.types import Message

PRE_ELECTION: Final = b"CampaignPreElection"
ELECTION: Final = b"CampaignElection"
TRANSFER: Final = b"CampaignTransfer"
"""The campaign type of a leadership transfer. The candidate also sends this value as the context of
its vote requests, so that voters recognize the transfer."""


def start_election(r: Raft, kind: bytes) -> None:
    """Start a campaign if this node is allowed to.

    A node must not campaign while it has a committed but unapplied configuration change. Its
    configuration could be more than one change out of date, which could let two leaders be elected.
    """
    if r.state == StateType.LEADER:
        if r.logger.level <= DEBUG:
            r.logger.debug(f"{r.id:x} ignoring MsgHup because already leader")
        return
    if not r.promotable():
        if r.logger.level <= WARNING:
            r.logger.warning(f"{r.id:x} is unpromotable and can not campaign")
        return
    if r.log.has_conf_change(r.log.applied + 1, r.log.committed + 1):
        if r.logger.level <= WARNING:
            r.logger.warning(
                f"{r.id:x} cannot campaign at term {r.term} since there are still "
                "pending configuration changes to apply"
            )
        return
    r.campaigns += 1
    if r.logger.level <= INFO:
        r.logger.info(f"{r.id:x} is starting a new election at term {r.term}")
    campaign(r, kind)


def campaign(r: Raft, kind: bytes) -> None:
    """Become a candidate or pre-candidate and request votes. The caller must first check that this
    node is allowed to campaign."""
    if kind == PRE_ELECTION:
        r.become_pre_candidate()
        request, response = MessageType.PRE_VOTE, MessageType.PRE_VOTE_RESP
        term = r.term + 1
    else:
        r.become_candidate()
        request, response = MessageType.VOTE, MessageType.VOTE_RESP
        term = r.term
    index, log_term = r.log.last_index(), r.log.last_term()
    context = TRANSFER if kind == TRANSFER else b""
    for voter in sorted(r.tracker.config.voters.ids()):
        if voter == r.id:
            r.send(Message(response, voter, term=term))
            continue
        if r.logger.level <= INFO:
            r.logger.info(
                f"{r.id:x} [logterm: {log_term}, index: {index}] sent "
                f"{MESSAGE_TYPE_NAMES[request]} request to {voter:x} at term {r.term}"
            )
        r.send(Message(request, voter, term=term, log_term=log_term, index=index, context=context))


def poll(r: Raft, voter: int, kind: int, granted: bool) -> int:
    """Record a vote and return the `VoteResult` so far."""
    name = MESSAGE_TYPE_NAMES[kind]
    if r.logger.level <= INFO:
        word = "" if granted else " rejection"
        r.logger.info(f"{r.id:x} received {name}{word} from {voter:x} at term {r.term}")
    r.tracker.record_vote(voter, granted)
    yes, no, result = r.tracker.tally_votes()
    if r.logger.level <= INFO:
        r.logger.info(f"{r.id:x} has received {yes} {name} votes and {no} vote rejections")
    return result


def handle_vote_request(r: Raft, m: Message) -> None:
    """Grant or reject a VOTE of the current term, or a PRE_VOTE of the current or a higher term.

    Learners respond too. A learner may have been promoted without knowing it. If the leader that
    promoted it has failed, the learner's vote may be needed to elect the next leader. The learner
    then learns of its promotion from that new leader.

    A response that grants a pre-vote carries the term from the request, not this node's term,
    because the candidate would ignore a response with an older term. A rejection carries this
    node's term, so that a candidate with an older term learns the current term.
    """
    can_vote = (
        r.vote == m.from_  # This node has already voted for this candidate.
        or (r.vote == 0 and r.lead == 0)
        or (m.type == MessageType.PRE_VOTE and m.term > r.term)
    )
    grant = can_vote and r.log.is_up_to_date(m.index, m.log_term)
    if r.logger.level <= INFO:
        r.logger.info(describe_vote(r, m, "cast" if grant else "rejected"))
    real = m.type == MessageType.VOTE
    response = MessageType.VOTE_RESP if real else MessageType.PRE_VOTE_RESP
    if not grant:
        r.send(Message(response, m.from_, term=r.term, reject=True))
        return
    r.send(Message(response, m.from_, term=m.term))
    if real:
        r.election_elapsed = 0
        r.vote = m.from_


def describe_vote(r: Raft, m: Message, verb: str) -> str:
    """Build the log line for a vote request: this node's state, the decision and the request."""
    word = "for" if verb == "cast" else "from"
    return (
        f"{r.id:x} [logterm: {r.log.last_term()}, index: {r.log.last_index()}, "
        f"vote: {r.vote:x}] {verb} {MESSAGE_TYPE_NAMES[m.type]} {word} {m.from_:x} "
        f"[logterm: {m.log_term}, index: {m.index}] at term {r.term}"
    )
