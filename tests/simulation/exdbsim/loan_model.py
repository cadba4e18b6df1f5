"""A model of lock loans (R22), and a search of all its states.

Sessions on two followers each run one transaction that locks the same row. Every step may come at any time. Messages
keep their order within a connection. A connection may break, and its node may then reconnect or be revoked. The leader
may change, which loses the lock table. An entry is committed as soon as it is appended, but each node learns of it
late, and so does the leader.

These properties must hold:

1. A transaction commits only if it has read every earlier commit under a conflicting lock.
2. Two sessions do not hold conflicting locks, unless the leader has revoked the epoch of one.
3. A state without a next step has no unfinished session.

`broken` names one clause of the rule that the model then ignores.
"""

from collections import deque
from typing import NamedTuple

IDLE, ASKED, GRANTED, HOLDING, PROPOSED, APPENDED, DONE = range(7)
NODES = (0, 1)


class Session(NamedTuple):
    node: int
    mode: str
    phase: int = IDLE
    position: int = 0
    """While GRANTED, the position to apply. From HOLDING on, the position at which it has read the row."""
    epoch: int = 0
    entry: int = 0


class Node(NamedTuple):
    applied: int = 0
    epoch: int = 1
    loans: frozenset = frozenset()
    """The mode and the position of each loan."""
    up: tuple = ()
    down: tuple = ()
    is_connected: bool = True


class State(NamedTuple):
    sessions: tuple
    nodes: tuple = (Node(), Node())
    log: tuple = ()
    """("commit", session, whether it has committed) or ("revoke", node, last ended epoch)."""
    known: int = 0
    """The position that the leader names in grants and loans."""
    held: frozenset = frozenset()
    waiting: tuple = ()
    lent: frozenset = frozenset()
    """The node and the mode of each loan, and whether it has been recalled."""
    absent: frozenset = frozenset()
    awaited: frozenset = frozenset()
    faults: int = 0
    lendings: int = 0


def conflict(one, other):
    return "X" in (one, other)


def put(items, at, **changes):
    return (*items[:at], items[at]._replace(**changes), *items[at + 1 :])


def ended_epoch(log, node):
    return max((entry[2] for entry in log if entry[:2] == ("revoke", node)), default=0)


class Counterexample(Exception):
    pass


class LoanModel:
    def __init__(self, sessions, faults, lendings, broken=""):
        self.start = State(tuple(Session(*one) for one in sessions), faults=faults, lendings=lendings)
        self.broken = broken

    def search(self):
        """Return the number of states, or raise a Counterexample."""
        seen, queue = {self.start}, deque([self.start])
        while queue:
            state = queue.popleft()
            self.check_exclusion(state)
            steps = [*self.session_steps(state), *self.node_steps(state), *self.leader_steps(state)]
            if not steps and any(one.phase != DONE for one in state.sessions):
                raise Counterexample(f"a session waits for ever: {state}")
            for following in (*steps, *self.optional_steps(state)):
                if following not in seen:
                    seen.add(following)
                    queue.append(following)
        return len(seen)

    def check_exclusion(self, s):
        modes = [one.mode for one in s.sessions if one.phase == HOLDING and one.epoch > ended_epoch(s.log, one.node)]
        if len(modes) > 1 and "X" in modes:
            raise Counterexample(f"two sessions hold the row: {s}")

    # A follower

    def send(self, s, n, message):
        node = s.nodes[n]
        return s._replace(nodes=put(s.nodes, n, up=(*node.up, message))) if node.is_connected else s

    def has_reached(self, s, n, position):
        node = s.nodes[n]
        return position <= node.applied and node.epoch > ended_epoch(s.log[: node.applied], n)

    def hold(self, s, i):
        node = s.nodes[s.sessions[i].node]
        return s._replace(sessions=put(s.sessions, i, phase=HOLDING, position=node.applied, epoch=node.epoch))

    def may_grant(self, s, me):
        phases = range(HOLDING if self.broken == "own waiters" else ASKED, DONE)
        rivals = [one for one in s.sessions if one.node == me.node and one.phase in phases]
        if any(conflict(one.mode, me.mode) for one in rivals) and self.broken != "own holders":
            return False
        return any(
            mode in ("X", me.mode) and self.has_reached(s, me.node, 0 if self.broken == "position" else position)
            for mode, position in s.nodes[me.node].loans
        )

    def session_steps(self, s):
        for i, me in enumerate(s.sessions):
            applied = s.nodes[me.node].applied
            if me.phase == IDLE and self.may_grant(s, me):
                yield self.hold(s, i) if self.broken == "report" else self.send(self.hold(s, i), me.node, ("report", i))
            elif me.phase == IDLE:
                yield self.send(s._replace(sessions=put(s.sessions, i, phase=ASKED)), me.node, ("acquire", i))
            elif me.phase == GRANTED and self.has_reached(s, me.node, me.position):
                yield self.hold(s, i)
            elif me.phase == HOLDING:
                yield s._replace(sessions=put(s.sessions, i, phase=PROPOSED))
            elif me.phase == PROPOSED:
                yield self.append(s, i)
            elif me.phase == APPENDED and me.entry <= applied:
                done = s._replace(sessions=put(s.sessions, i, phase=DONE, position=0, epoch=0, entry=0))
                yield self.send(done, me.node, ("release", i, applied))

    def append(self, s, i):
        me = s.sessions[i]
        commits = me.epoch > ended_epoch(s.log, me.node)
        for kind, other, has_committed in s.log[me.position :] if commits else ():
            if kind == "commit" and has_committed and conflict(s.sessions[other].mode, me.mode):
                raise Counterexample(f"session {i} commits without having read the commit of session {other}: {s}")
        log = (*s.log, ("commit", i, commits))
        return s._replace(log=log, sessions=put(s.sessions, i, phase=APPENDED, entry=len(log)))

    def node_steps(self, s):
        for n, node in enumerate(s.nodes):
            if node.applied < len(s.log):
                yield s._replace(nodes=put(s.nodes, n, applied=node.applied + 1))
            if node.down:
                yield self.receive_at_node(s._replace(nodes=put(s.nodes, n, down=node.down[1:])), n, node.down[0])
            if not node.is_connected:
                yield self.reconnect(s, n)

    def receive_at_node(self, s, n, message):
        match message:
            case ("granted", i, position):
                return s._replace(sessions=put(s.sessions, i, phase=GRANTED, position=position))
            case ("lend", mode, position):
                return s._replace(nodes=put(s.nodes, n, loans=s.nodes[n].loans | {(mode, position)}))
            case ("recall", mode):
                return self.give_back(s, n, mode)

    def give_back(self, s, n, mode):
        node = s.nodes[n]
        rest = frozenset(loan for loan in node.loans if loan[0] != mode)
        if rest == node.loans:
            return s
        return self.send(s._replace(nodes=put(s.nodes, n, loans=rest)), n, ("return", mode, node.applied))

    def reconnect(self, s, n):
        """The first message of a connection reclaims the node's locks, and its requests follow."""
        node, own = s.nodes[n], [i for i, one in enumerate(s.sessions) if one.node == n]
        held = frozenset(i for i in own if HOLDING <= s.sessions[i].phase < DONE)
        asked = [i for i in own if s.sessions[i].phase in (ASKED, GRANTED)]
        up = (("reclaim", held, node.applied), *(("acquire", i) for i in asked))
        for i in asked:
            s = s._replace(sessions=put(s.sessions, i, phase=ASKED, position=0))
        loans = node.loans if self.broken == "drop" else frozenset()
        epoch = 1 + max(node.epoch, ended_epoch(s.log, n))
        return s._replace(nodes=put(s.nodes, n, epoch=epoch, loans=loans, up=up, is_connected=True))

    # The leader

    def tell(self, s, n, message):
        node = s.nodes[n]
        if not node.is_connected or n in s.absent:
            return s
        return s._replace(nodes=put(s.nodes, n, down=(*node.down, message)))

    def leader_steps(self, s):
        for n, node in enumerate(s.nodes):
            if node.up and (not s.awaited or node.up[0][0] == "reclaim"):
                rest = s._replace(nodes=put(s.nodes, n, up=node.up[1:]))
                yield self.serve(self.receive_at_leader(rest, n, node.up[0]))

    def receive_at_leader(self, s, n, message):
        match message:
            case ("acquire", i):
                return s._replace(waiting=(*s.waiting, i))
            case ("report", i):
                return s._replace(held=s.held | {i})
            case ("release", i, applied):
                return s._replace(held=s.held - {i}, known=max(s.known, applied))
            case ("return", mode, applied):
                lent = frozenset(loan for loan in s.lent if loan[:2] != (n, mode))
                return s._replace(lent=lent, known=max(s.known, applied))
            case ("reclaim", held, _):
                is_in_time = n in s.absent
                s = self.forget(s, n)
                return s._replace(held=s.held | held) if is_in_time else s

    def forget(self, s, n):
        """End a node's absence. Its commits may be anywhere in the log."""
        return s._replace(
            held=frozenset(i for i in s.held if s.sessions[i].node != n),
            lent=frozenset(loan for loan in s.lent if loan[0] != n),
            absent=s.absent - {n},
            awaited=s.awaited - {n},
            known=len(s.log),
        )

    def serve(self, s):
        """Grant the requests that nothing blocks, and recall the loans of other nodes that block one."""
        for i in s.waiting:
            me = s.sessions[i]
            loans = [loan for loan in s.lent if loan[0] != me.node and conflict(loan[1], me.mode)]
            for n, mode, is_recalled in loans:
                if not is_recalled and self.broken != "recall":
                    s = self.tell(s._replace(lent=s.lent - {(n, mode, False)} | {(n, mode, True)}), n, ("recall", mode))
            is_held = any(other != i and conflict(s.sessions[other].mode, me.mode) for other in s.held)
            if not is_held and (not loans or self.broken == "await"):
                s = s._replace(held=s.held | {i}, waiting=tuple(other for other in s.waiting if other != i))
                s = self.tell(s, me.node, ("granted", i, s.known))
        return s

    def may_lend(self, s, n, mode):
        rivals = [s.sessions[i][:2] for i in s.waiting]
        rivals += [s.sessions[i][:2] for i in s.held if self.broken != "other holders"]
        rivals += [loan[:2] for loan in s.lent if self.broken != "other loans"]
        is_free = not any(node != n and conflict(other, mode) for node, other in rivals)
        return is_free and not any(loan[:2] == (n, mode) for loan in s.lent)

    def optional_steps(self, s):
        """The steps on which no session's progress may depend. The model lends more freely than the server."""
        if s.known < len(s.log):
            yield s._replace(known=len(s.log))
        for i in s.held:  # the leader has applied the holder's commit
            if ("commit", i, True) in s.log[: s.known] and not s.awaited:
                yield self.serve(s._replace(held=s.held - {i}))
        for n, node in enumerate(s.nodes):
            for mode, _ in node.loans:
                yield self.give_back(s, n, mode)
            is_served = node.is_connected and n not in s.absent and not (node.up and node.up[0][0] == "reclaim")
            for mode in {one.mode for one in s.sessions if one.node == n and one.phase == IDLE}:
                if s.lendings and is_served and not s.awaited and self.may_lend(s, n, mode):
                    lent = s._replace(lent=s.lent | {(n, mode, False)}, lendings=s.lendings - 1)
                    yield self.tell(lent, n, ("lend", mode, s.known))
            if s.faults and is_served:
                yield self.disconnect(s._replace(faults=s.faults - 1), n)
            if n in s.absent and not node.is_connected:
                revoked = s if self.broken == "fence" else s._replace(log=(*s.log, ("revoke", n, node.epoch)))
                yield self.serve(self.forget(revoked, n))
        if s.faults:
            fresh = State(s.sessions, s.nodes, s.log, len(s.log), faults=s.faults - 1, lendings=s.lendings)
            yield self.disconnect(self.disconnect(fresh, 0), 1)._replace(awaited=frozenset(NODES))

    def disconnect(self, s, n):
        """The node does not notice, and goes on using its loans."""
        return s._replace(
            nodes=put(s.nodes, n, up=(), down=(), is_connected=False),
            waiting=tuple(i for i in s.waiting if s.sessions[i].node != n),
            absent=s.absent | {n},
            lent=frozenset(loan for loan in s.lent if loan[0] != n or self.broken != "keep"),
        )
