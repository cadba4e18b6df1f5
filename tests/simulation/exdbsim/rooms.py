"""One origin makes bulk changes, while the memory, the storage and the links of the other members change.

The engines, sessions, commits and peer calls are real. The log is a list, and time passes only in a wait for a peer.
Members take no part in a preparation, so they run it when the entry arrives.

1. A long commit takes one step only if every member has room and can say so. It does if all have ample room.
2. A short commit takes one step and asks nobody.
3. Every node reaches the same outcome for each entry, and ends with the rows that the origin's client has written.

The bounds on the size of a commit come from its statement, not from the origin's estimate. Between them, both routes
are right.
"""

from contextlib import ExitStack, closing
from math import inf
from types import SimpleNamespace
from unittest.mock import patch

from exdbsim.engine_machine import dictionary_of
from exdbsim.scenario import Scenario
from exdbsql.cluster.features import SUPPORTED_LEVEL
from exdbsql.cluster.host.peer_calls import PeerCalls
from exdbsql.cluster.replica.status import ReplicaStatus
from exdbsql.cluster.state_machine import Origin
from exdbsql.cluster.threads.request_queue import Call
from exdbsql.database.database import Database
from exdbsql.engine.bulk import costs
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.placement.settings import StorageSettings
from exdbsql.replication.large import peer_builds
from exdbsql.replication.replicator import Replication
from exdbsql.schema.errors import ClusterError

COLUMNS = "(id int PRIMARY KEY, body text)"
ROUNDS = 16
LONG_ROWS = 60
"""A commit of so many rows exceeds the lowered `LONG_COMMIT`."""
AMPLE_BYTES = 1 << 28
ROW_OVERHEAD_BYTES = 200
"""An upper bound on what a row takes besides its text."""
BAD_LINKS = "absent", "lost", "confined", "silent", "failing"
LACKS = *BAD_LINKS, "on disk", "prefers disk", "pressure", "limit", "limit", "buffer", "buffer"


class Answer:
    """A reply that arrives after a simulated delay."""

    def __init__(self, world, delay_s):
        self.call, self.result, self._world, self._due_s = Call(), None, world, world.clock_s + delay_s

    def wait(self, timeout_s):
        self._world.clock_s += timeout_s
        if has_arrived := self.call.done and self._world.clock_s >= self._due_s:
            self.result = self.call.result
        return has_arrived


class Member:
    """An engine, and what its `Replication` needs of a cluster node."""

    feature_level = SUPPORTED_LEVEL
    reads = SimpleNamespace(is_current=lambda: True)

    def __init__(self, world, node_id):
        self.world, self.id, self.node_id, self.applied, self.lack = world, node_id, node_id, 0, None
        limit = AMPLE_BYTES if node_id else None
        schema = dictionary_of(f"CREATE TABLE t {COLUMNS}")
        self.engine = Engine(schema, memory_limit=limit, settings=StorageSettings())
        self.replication = Replication(self.engine, node_id)
        self.replication.log.use_level(self.feature_level)
        self.replication.attach_node(self)
        self.database = Database(f"node{node_id}", self.engine, self.replication)
        self.calls = PeerCalls(self._request, self._reply)

    def catch_up(self):
        for origin, command, outcome in self.world.entries[self.applied :]:
            self.applied += 1
            result = self.replication.log.apply(self.applied, origin, command)
            self.world.require(repr(result) == repr(outcome), f"node {self.id} has the outcome {result!r}")

    def submit(self, command, **_):
        self.applied += 1
        origin = Origin(self.id, 1, self.applied)
        outcome = self.replication.log.apply(self.applied, origin, command)
        self.world.entries.append((origin, command, outcome))
        for member in self.world.members:
            if member.lack != "absent":
                member.catch_up()
        return outcome

    def send_ahead(self, command):
        call = Call()
        call.settle(self.submit(command))
        return call

    def send_to_peer(self, node_id, arguments):
        world, peer = self.world, self.world.members[node_id]
        asks_for_room = arguments[0] == peer_builds._ROOM
        world.questions += asks_for_room
        if not asks_for_room or peer.lack in ("absent", "confined"):
            answer = Answer(world, 0)
            answer.call.settle(ClusterError(f"node {node_id} is not reachable"))
            return answer
        delay_s = world.rng.choice((0, 0.9)) * peer_builds.SILENCE_S
        answer, service = Answer(world, inf if peer.lack == "silent" else delay_s), peer.replication._builds
        peer.calls.service = service._fallback if peer.lack == "failing" else service
        self.calls.call(node_id, arguments, answer.call.settle)
        return answer

    def _request(self, node_id, frame):
        self.world.members[node_id].calls.received(self.id, frame)
        return True

    _reply = _request

    def status(self):
        members = self.world.members
        status = SimpleNamespace(node_id=self.id, leader=0, members=members, learners=frozenset(), health={})
        status.present = frozenset(one.id for one in members if one.lack != "absent")
        status.lost = frozenset(one.id for one in members if one.lack == "lost")
        status.confined = status.sites = frozenset(one.id for one in members if one.lack == "confined")
        status.awaited = ReplicaStatus.awaited.fget(status)
        return status

    @property
    def place(self):
        return 1, self.applied

    def can_commit(self, *_):
        return True

    wants_clients = can_commit

    def descriptors(self):
        return []

    def _do_nothing(self, *_, **__):
        pass

    require_quorum = read_mark = wait_ready = wait_applied_everywhere = _do_nothing
    refuse_in_callback = stop = close = _do_nothing


class Rooms(Scenario):
    """Node 0 is the origin, and has no memory limit."""

    def run(self):
        self.entries, self.members, self.tables, self.clock_s, self.questions = [], [], {"t": {}}, 0.0, 0
        with ExitStack() as stack:
            stack.enter_context(patch.multiple(costs, LONG_COMMIT=100, MOST_ON_DISK=100))
            stack.enter_context(patch.object(peer_builds, "monotonic", lambda: self.clock_s))
            for node_id in range(self.rng.randint(2, 4)):
                self.members.append(Member(self, node_id))
                stack.enter_context(self.members[-1].database)
            self.con = stack.enter_context(closing(self.members[0].database.connect()))
            for _ in range(ROUNDS):
                self.act(self._change, self.members[0])
            for member in self.members:
                self._equip(member, None, 0)
                self.act(self._compare, member)

    def _change(self, origin):
        rng, is_long = self.rng, self.rng.random() < 0.9
        count = rng.randint(LONG_ROWS, 3 * LONG_ROWS) if is_long else rng.randint(1, 3)
        name, script, width = self._statements(count, rng.choice((10, 300, 2000)) if is_long else 10)
        least, most = count * width, count * (width + ROW_OVERHEAD_BYTES)
        for member in self.members[1:]:
            self._equip(member, rng.choice(LACKS) if rng.random() < 0.8 / (len(self.members) - 1) else None, most)
        reasons = {self._obstacle(member, name, least, most) for member in self.members[1:]} - {None}
        self.trace.append(f"     {'; '.join(script)}: {[one.lack for one in self.members[1:]]}")
        start, self.questions = len(self.entries), 0
        for text in script:
            self.con.execute(text)
        self.con.commit()
        is_staged = any(command[2:8] == b"staged" for _, command, _ in self.entries[start:])
        if not is_long:
            self.require(not (is_staged or self.questions), "a short commit was staged, or asked for room")
        elif certain := sorted(reasons - {"unclear"}):
            self.require(is_staged, f"one step despite {certain}")
            self.counts.update(certain if len(reasons) == 1 else ())
        elif not reasons:
            self.require(not is_staged, "staged although all members have room")
            self.counts["one step"] += 1

    def _statements(self, count, width):
        """Choose a change of `count` rows, and make it in `tables`. Return its table, SQL and text bytes per row."""
        kind, name, script, letter = self.rng.random(), "t", [], self.rng.choice("abcdef")
        rows, body = self.tables["t"], f"repeat('{letter}', {width})"
        if len(keys := sorted(rows)[:count]) == count and kind < 0.2:
            self.tables["t"] = {key: text for key, text in rows.items() if key > keys[-1]}
            return name, [f"DELETE FROM t WHERE id <= {keys[-1]}"], 0
        if len(keys) == count and kind < 0.5:
            rows.update(dict.fromkeys(keys, letter * width))
            return name, [f"UPDATE t SET body = {body} WHERE id <= {keys[-1]}"], width
        if kind > 0.75 and count >= LONG_ROWS:
            name = f"t{self.now}"
            rows, script = self.tables.setdefault(name, {}), [f"CREATE TABLE {name} {COLUMNS}"]
        first = max(rows, default=0) + 1
        rows.update(dict.fromkeys(range(first, first + count), letter * width))
        script.append(f"INSERT INTO {name} SELECT g, {body} FROM generate_series({first}, {first + count - 1}) g")
        return name, script, width

    def _equip(self, member, lack, size):
        """Replace what a member lacks. Its limits are random, from far below `size` to far above it."""
        engine, scale = member.engine, 2 ** self.rng.uniform(-5, 3)
        if lack != "absent":
            member.catch_up()
        member.lack, placement = lack, engine.placement
        engine.memory.limit = engine.memory.limit and AMPLE_BYTES
        placement.settings = StorageSettings("disk" if lack == "prefers disk" else "auto")
        for _ in placement.move_steps(engine.tables["t"], to_disk=lack == "on disk"):
            pass
        if lack == "limit":
            engine.memory.limit = engine.memory.used + int(4 * size * scale)
        placement.spill_bytes = int(size * scale) if lack == "buffer" else AMPLE_BYTES
        engine.memory.ceiling, engine.memory.allowed_growth = 0, 0 if lack == "pressure" else None

    def _obstacle(self, member, name, least, most):
        """Why a member cannot confirm room for `least` to `most` bytes: its lack, "unclear", or None if it can."""
        engine = member.engine
        if member.lack == "on disk" and name != "t":
            return None
        if member.lack not in ("limit", "buffer"):
            return member.lack
        free, buffer = engine.memory.limit - engine.memory.used, engine.placement.spill_bytes
        if free < 4 * least or buffer < least:
            return member.lack
        return None if free >= 5 * most and buffer >= most else "unclear"

    def _compare(self, member):
        found = {name: dict(member.engine.table(name).rows_at().values()) for name in self.tables}
        self.require(found == self.tables, f"node {member.id} has other rows than were written")
        self.require(not member.replication.log.stages.by_id, f"node {member.id} keeps a stage")
