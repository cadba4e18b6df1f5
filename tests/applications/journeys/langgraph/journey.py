"""Checkpoints, an interrupt, time travel and the store."""

import asyncio
import operator
import os
from concurrent.futures import ThreadPoolExecutor
from typing import Annotated, TypedDict

from langgraph.checkpoint.postgres import PostgresSaver
from langgraph.checkpoint.postgres.aio import AsyncPostgresSaver
from langgraph.graph import START, StateGraph
from langgraph.store.postgres import PostgresStore
from langgraph.types import Command, Send, interrupt

URLS = os.environ["URLS"].split()
THREAD = {"configurable": {"thread_id": "trip"}, "metadata": {"user": "zoë"}}


class State(TypedDict):
    stops: Annotated[list, operator.add]


def graph_with(saver):
    builder = StateGraph(State)
    builder.add_node("visit", lambda town: {"stops": [town]})
    builder.add_node("ask", lambda _: {"stops": [interrupt("Where next?")]})
    builder.add_conditional_edges(START, lambda _: [Send("visit", town) for town in ("Köln", "Metz")])
    builder.add_edge("visit", "ask")
    return builder.compile(checkpointer=saver)


async def resume():
    async with AsyncPostgresSaver.from_conn_string(URLS[1]) as saver:
        await saver.setup()
        return await graph_with(saver).ainvoke(Command(resume="Bern"), THREAD)


def remember(node):
    with PostgresStore.from_conn_string(URLS[node]) as store:
        for day in range(5):
            store.put(("notes", f"user{node}", "days"), str(day), {"day": day, "sky": {"clear": day % 2 == 0}}, ttl=60)
            store.put(("shared",), "last", {"day": day})


with PostgresSaver.from_conn_string(URLS[0]) as saver:
    saver.setup()
    assert graph_with(saver).invoke({"stops": []}, THREAD)["__interrupt__"][0].value == "Where next?"
assert asyncio.run(resume()) == {"stops": ["Köln", "Metz", "Bern"]}
with PostgresSaver.from_conn_string(URLS[2]) as saver:
    graph = graph_with(saver)
    history = list(graph.get_state_history(THREAD))
    assert [state.metadata["step"] for state in history] == [2, 1, 0, -1]
    assert len(list(saver.list(None, filter={"user": "zoë"}, before=history[0].config, limit=9))) == 3
    fork = graph.update_state(history[1].config, {"stops": ["Lyon"]}, as_node="ask")
    assert graph.get_state(fork).values["stops"][-1] == "Lyon"
    saver.delete_thread("trip")
    assert saver.get(THREAD) is None

with PostgresStore.from_conn_string(URLS[0]) as store, ThreadPoolExecutor() as pool:
    store.setup()
    list(pool.map(remember, range(3)))
    assert store.get(("shared",), "last").value == {"day": 4}
    assert len(store.search(("notes",), filter={"sky": {"$eq": {"clear": True}}})) == 9
    assert {item.key for item in store.search(("notes", "user1"), filter={"day": {"$gt": 2}})} == {"3", "4"}
    assert store.list_namespaces(prefix=("notes",), max_depth=2) == [("notes", f"user{node}") for node in range(3)]
    store.delete(("shared",), "last")
    store.put(("shared",), "expired", {}, ttl=-1)
    assert store.sweep_ttl() == 1
    assert store.search(("shared",)) == []
