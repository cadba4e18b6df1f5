"""Counts and confirms the votes of one candidacy (diskless recovery, R6 b and b').

Without disks, plain Raft elections are unsafe: a voter can restart and forget a vote that is still in flight. Enough
votes therefore only allow the candidate to request confirmation. It becomes leader when enough voters have confirmed,
each in the incarnation that voted. All confirmations must answer one request, sent after the last counted vote arrived.
A later vote requires a new request with a new number.
"""

from dataclasses import field
from typing import NamedTuple

from exdbsql.cluster.core.configuration import Configuration
from exdbsql.cluster.core.quorum import QuorumRule
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass


class Vote(NamedTuple):
    incarnation: int
    recovering: bool


@lazy_dataclass()
class Ballot:
    """One candidacy.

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
