"""A long commit in memory skips staging exactly if all other members confirm that they have room (`exdbsim.rooms`)."""

from types import SimpleNamespace

import pytest
from long_runs import soak, soak_after

from exdbsim.rooms import LACKS
from exdbsim.runs import counts_of, first_broken
from exdbsql.engine.bulk import costs
from exdbsql.engine.placement.placement import Placement
from exdbsql.engine.placement.sizes import Demand
from exdbsql.replication.large.peer_builds import BuildService

pytestmark = [pytest.mark.rocksdb, pytest.mark.memory_store]


@pytest.mark.timeout(900)
@pytest.mark.parametrize("seeds", [range(4), soak(range(4, 60))], ids=["few", "many"])
def test_one_step_is_taken_exactly_if_all_members_have_room(seeds):
    counts = counts_of("rooms", seeds)
    assert counts.keys() == {"one step", *LACKS}, "each lack must once be the only one"


def asking(members=lambda status: status.members, reading=lambda result: result):
    """Break the origin. It sees only some `members`, or misreads their answers."""
    ask = BuildService.members_have_room

    def members_have_room(service, table_ids, demand):
        node = service._node()
        status = node.status()
        status.members = members(status)

        def send_to_peer(node_id, arguments):
            answer = node.send_to_peer(node_id, arguments)
            misread = SimpleNamespace(result=reading(None))

            def wait(timeout_s):
                has_arrived = answer.wait(timeout_s)
                misread.result = reading(answer.result)
                return has_arrived

            misread.wait = wait
            return misread

        view = SimpleNamespace(status=lambda: status, send_to_peer=send_to_peer)
        return ask(SimpleNamespace(_node=lambda: view), table_ids, demand)

    return BuildService, "members_have_room", members_have_room


def overlooking(lack):
    """Break the origin. It does not count the members with this lack."""
    return asking(members=lambda status: [one for one in status.members if one.lack != lack])


def answering(broken):
    """Break the members. `broken` gets the engine, the table ids and the right answer."""
    has_room = BuildService._has_room
    return BuildService, "_has_room", lambda self, ids, demand: broken(self._engine, ids, has_room(self, ids, demand))


def has_table_on_disk(engine, table_ids):
    return any(store.is_on_disk for store in engine.stores() if store.definition.id in table_ids)


BUGS = {
    "absent is ignored": (overlooking("absent"), "despite ['absent']"),
    "silence is yes": (asking(reading=lambda result: result is None or result), "despite ['silent']"),
    "on disk says yes": (
        answering(lambda engine, ids, right: right or has_table_on_disk(engine, ids)),
        "despite ['on disk']",
    ),
    "error is yes": (asking(reading=bool), "despite ['failing']"),
    "all say no": (answering(lambda *_: False), "all members have room"),
    "lost is ignored": (overlooking("lost"), "despite ['lost']"),
    "confined is ignored": (overlooking("confined"), "despite ['confined']"),
    "only one is asked": (asking(members=lambda status: status.members[:2]), "one step despite"),
    "pressure says yes": (
        answering(lambda engine, _, right: right or engine.memory.allowed_growth is not None),
        "despite ['pressure']",
    ),
    "limit is ignored": ((Placement, "fits", lambda *_: True), "despite ['limit']"),
    "buffer is ignored": ((Placement, "fits_entry", lambda self, demand: self.fits(5 * demand.decoded)), "['buffer']"),
    "option is ignored": ((Placement, "wants_any_on_disk", lambda *_: False), "despite ['prefers disk']"),
    "demand is empty": ((costs, "_demand_of", lambda _: Demand(0, 0, 0)), "one step despite"),
}


@pytest.mark.parametrize("bug", soak_after(4, BUGS))
def test_a_broken_question_for_room_is_found(monkeypatch, bug):
    broken, says = BUGS[bug]
    monkeypatch.setattr(*broken)
    assert first_broken(range(20), "", says, "rooms") is not None
