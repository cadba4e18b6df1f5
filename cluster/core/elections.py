"""Leader election: pre-vote, vote and confirmation.

1. A node that hears from no leader requests pre-votes. They change no state, so a partitioned node cannot disrupt the
   cluster with a high term. A node that recently heard from a leader refuses.
2. With enough pre-votes, the node starts a new term, votes for itself and requests votes.
3. With enough votes, it requests confirmation (`Ballot`). With enough confirmations, it becomes leader. A node that
   has backed a read lease delays both its confirmation and its own leadership until the lease has ended (leases.py).

Recovering nodes vote and flag their votes, but do not become candidates. In a leadership transfer the successor starts
an election immediately, and voters do not wait for the election timeout.
"""

from __future__ import annotations

from dataclasses import field
from typing import TYPE_CHECKING, Final, NamedTuple

from exdbsql.cluster.core.configuration import Configuration
from exdbsql.cluster.core.health_states import HEALTHY
from exdbsql.cluster.core.messages import Confirmation, ConfirmRequest, PreVote, PreVoteReply, TimeoutNow, VoteRequest
from exdbsql.cluster.core.messages import Vote as VoteMessage
from exdbsql.cluster.core.phases import (
    CANDIDATE,
    CONFIRMING,
    FOLLOWER,
    LEADER,
    NOBODY,
    NORMAL,
    PRE_CANDIDATE,
    RECOVERING,
    WAITING,
)
from exdbsql.cluster.core.quorum import QuorumRule
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass

if TYPE_CHECKING:
    from exdbsql.cluster.core.raft import Core

MAX_DOUBLINGS: Final = 4
"""Each failed round doubles the time for the next one, up to this number of times."""


class Vote(NamedTuple):
    incarnation: int
    recovering: bool


@lazy_dataclass()
class Ballot:
    """Counts and confirms the votes of one candidacy (diskless recovery, R6 b and b').

    Without disks, plain Raft elections are unsafe: a voter can restart and forget a vote that is still in flight.
    Enough votes therefore only allow the candidate to request confirmation. It becomes leader when enough voters have
    confirmed, each in the incarnation that voted. All confirmations must answer one request, sent after the last
    counted vote arrived. A later vote requires a new request with a new number.

    Attributes:
        candidate: whose it is; its own vote needs no confirmation.
        votes: voter -> its vote, as counted so far.
        question: number of the question that is open, 0 for none.
        confirmed: who has confirmed in reply to it.
    """

    candidate: int
    votes: dict[int, Vote] = field(default_factory=dict)
    question: int = 0
    confirmed: set[int] = field(default_factory=set)

    def electable(self, rule: QuorumRule, configuration: Configuration, voters: set[int]) -> bool:
        """R6 (b): a quorum, and non-recovering votes of at least half."""
        sound = [v for v in voters if not self.votes[v].recovering]
        return rule.is_quorum(configuration, voters) and rule.is_half(configuration, sound)

    def voted(self, rule: QuorumRule, configuration: Configuration) -> bool:
        """Whether the votes counted so far suffice to ask for confirmation."""
        return self.electable(rule, configuration, set(self.votes))

    def ask(self) -> int:
        """Start a new confirmation request for all counted votes, discarding earlier confirmations."""
        self.question += 1
        self.confirmed = {self.candidate}
        return self.question

    def confirm(self, voter: int, incarnation: int, question: int) -> None:
        """Count a confirmation, if it is for the open question and from the incarnation that voted."""
        vote = self.votes.get(voter)
        if question == self.question and vote is not None and vote.incarnation == incarnation:
            self.confirmed.add(voter)

    def won(self, rule: QuorumRule, configuration: Configuration) -> bool:
        """Whether enough voters have confirmed (R6 b')."""
        return self.question > 0 and self.electable(rule, configuration, self.confirmed)


class Elections:
    """The candidate's and the voter's side of an election."""

    def __init__(self, core: Core) -> None:
        self.core = core
        self.pre_ballot = Ballot(core.id)
        self.ballot = Ballot(core.id)
        self._delayed: tuple[int, ConfirmRequest] | None = None
        self.rounds = 0
        """The terms in which this node has voted since it last had a leader."""

    # ---- timeouts ----

    def leader_timeout_ms(self) -> int:
        """The silence after which a leader and its followers give each other up. It grows on a slow disk."""
        config, health = self.core.config, self.core.health
        return max(config.election_ms, config.leader_timeout_ms) + health.saves.allowance_ms + health.pause_ms

    def extra_timeout_ms(self) -> int:
        """How long this node waits beyond its random deadline.

        A round must last until the voters have saved their votes, and their answers have arrived. A sick node lets the
        healthy ones campaign first.
        """
        c, round_ms = self.core, self.core.config.election_ms
        if c.id in c.sites.ids:
            return 0
        is_in_round = c.leader is None and (self.rounds or c.role != FOLLOWER)
        network_ms = c.round_trips.voters_allowance_ms() if is_in_round else 0
        if not c.config.stall_ms:
            return network_ms
        deference_ms = 0 if c.health.state_of(c.id) == HEALTHY else 2 * round_ms
        if c.leader is not None:
            return deference_ms + self.leader_timeout_ms() - round_ms
        if not self.rounds:
            return deference_ms + network_ms
        saving_ms = 2 * min(c.health.saves.latest_ms, c.config.stall_ms + c.health.saves.fastest_ms)
        return deference_ms + network_ms + saving_ms + (round_ms << min(self.rounds - 1, MAX_DOUBLINGS)) - round_ms

    # ---- the candidate ----

    def can_stand(self) -> bool:
        """Whether this node is a voting member, is not recovering, and has enough connections to win."""
        c = self.core
        # Who is off the newest list is still needed while that is not committed (Ongaro's thesis, 4.2.2).
        open_lists = [x for x in c.configurations if x.log_index > c.commit]
        lists = [x for x in c.configurations if x.log_index <= c.commit][-1:] + open_lists
        by_callback = c.rule.callback is not None
        has_say = any(x.rank(c.id) > 0 or (by_callback and c.id in x.ids()) for x in lists)
        return c.phase == NORMAL and has_say and c.rule.is_quorum(c.configuration, {c.id, *c.present})

    def time_out(self) -> None:
        """Start a pre-vote after the election timeout."""
        c = self.core
        c.reset_deadline()
        c.become_follower(None)
        if not self.can_stand():
            return
        c.role = PRE_CANDIDATE
        self.pre_ballot = Ballot(c.id, {c.id: Vote(c.incarnation, False)})
        self._to_voters(PreVote(c.cluster, c.term + 1, c.incarnation, c.log.last_term, c.log.last_index))
        self._count_pre_votes()

    def stand(self, transfer: bool = False) -> None:
        """Begin an election in a new term."""
        c = self.core
        c.adopt_term(c.term + 1)
        c.reset_deadline()
        c.role = CANDIDATE
        c.vote_for(c.id, c.incarnation)
        self.ballot = Ballot(c.id, {c.id: Vote(c.incarnation, False)})
        self._to_voters(VoteRequest(c.cluster, c.term, c.incarnation, c.log.last_term, c.log.last_index, transfer))
        self.count_votes()

    def _to_voters(self, message: PreVote | VoteRequest) -> None:
        for node_id in sorted(self.core.configuration.ids()):
            if node_id != self.core.id:
                self.core.send(node_id, message)

    def on_pre_vote_reply(self, sender: int, m: PreVoteReply) -> None:
        c = self.core
        if m.term > c.term and not m.granted:
            c.adopt_term(m.term)
        elif (
            c.role == PRE_CANDIDATE and m.granted and m.term == c.term + 1 and m.candidate_incarnation == c.incarnation
        ):
            self.pre_ballot.votes[sender] = Vote(0, m.recovering)
            self._count_pre_votes()

    def _count_pre_votes(self) -> None:
        if self.pre_ballot.voted(self.core.rule, self.core.configuration):
            self.stand()

    def on_vote(self, sender: int, m: VoteMessage) -> None:
        c = self.core
        if m.term > c.term:
            c.adopt_term(m.term)
        elif (
            c.role in (CANDIDATE, CONFIRMING)
            and m.granted
            and m.term == c.term
            and m.candidate_incarnation == c.incarnation
        ):
            vote = Vote(m.voter_incarnation, m.recovering)
            if self.ballot.votes.get(sender) != vote:
                self.ballot.votes[sender] = vote
                self.count_votes()

    def count_votes(self) -> None:
        """Request confirmation once there are enough votes. A late vote starts a new request."""
        c = self.core
        if not self.ballot.voted(c.rule, c.configuration):
            return
        c.role = CONFIRMING
        question = self.ballot.ask()
        for voter in sorted(self.ballot.votes):
            if voter != c.id:
                c.send(voter, ConfirmRequest(c.cluster, c.term, question, c.incarnation))
        self.lead_if_confirmed()

    def on_confirmation(self, sender: int, m: Confirmation) -> None:
        c = self.core
        if c.role == CONFIRMING and m.term == c.term and m.candidate_incarnation == c.incarnation:
            self.ballot.confirm(sender, m.voter_incarnation, m.question)
            self.lead_if_confirmed()

    def lead_if_confirmed(self) -> None:
        """R6 (b'): nothing is appended, sent or truncated before this."""
        c = self.core
        if c.role == CONFIRMING and not c.promise.holds and self.ballot.won(c.rule, c.configuration):
            self.lead()

    def lead(self) -> None:
        """Be the leader of this term."""
        c = self.core
        c.role = LEADER
        c.set_leader(c.id)
        c.leading.start()

    def on_timeout_now(self, sender: int, m: TimeoutNow) -> None:
        """The leader hands over to this node."""
        if m.term == self.core.term and self.core.role == FOLLOWER and self.can_stand():
            self.stand(transfer=True)

    # ---- the voter ----

    def on_pre_vote(self, sender: int, m: PreVote) -> None:
        c = self.core
        if c.phase == WAITING:
            return
        granted = m.term > c.term and not self._has_leader() and self._up_to_date(m.last_term, m.last_index)
        term = m.term if granted else c.term
        if granted and self._yields_to(sender):
            c.become_follower(None)
        c.send(sender, PreVoteReply(c.cluster, term, granted, m.incarnation, c.phase == RECOVERING))

    def _yields_to(self, rival: int) -> bool:
        """Two nodes whose pre-votes cross would split the vote, so only the one with the lower id continues."""
        c = self.core
        return c.role == PRE_CANDIDATE and rival < c.id and rival in c.health.peers

    def on_vote_request(self, sender: int, m: VoteRequest) -> None:
        c = self.core
        if m.term > c.term:
            if self._has_leader() and not m.transfer:
                return
            c.adopt_term(m.term)
        granted = False
        if m.term == c.term and c.leader is None and self._up_to_date(m.last_term, m.last_index):
            if c.voted_for == NOBODY:
                c.vote_for(sender, m.incarnation)
                c.reset_deadline()
                granted = True
            else:
                granted = c.voted_for == sender and c.voted_incarnation == m.incarnation
        # A vote that is told again says what it was when it was given, not what the voter is by now.
        c.send(sender, VoteMessage(c.cluster, c.term, granted, m.incarnation, c.incarnation, c.voted_recovering))

    def on_confirm_request(self, sender: int, m: ConfirmRequest) -> None:
        c = self.core
        if m.term == c.term and c.voted_for == sender and c.voted_incarnation == m.candidate_incarnation:
            c.reset_deadline()
            if c.promise.holds:
                self._delayed = sender, m
            else:
                c.send(sender, Confirmation(c.cluster, c.term, m.question, m.candidate_incarnation, c.incarnation))

    def resume(self) -> None:
        """Take the steps that a promise has delayed."""
        delayed, self._delayed = self._delayed, None
        if delayed is not None and delayed[1].cluster == self.core.cluster:
            self.on_confirm_request(delayed[0], delayed[1])
        self.lead_if_confirmed()

    def _has_leader(self) -> bool:
        """Whether this node leads, or heard a leader within the election time-out."""
        c = self.core
        if c.role == LEADER:
            return True
        return c.leader is not None and c.now < c.heard_leader_ms + c.config.election_ms

    def _up_to_date(self, last_term: int, last_index: int) -> bool:
        log = self.core.log
        return (last_term, last_index) >= (log.last_term, log.last_index)
