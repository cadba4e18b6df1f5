"""One round of loads. The argument is its number."""

import sys
from datetime import UTC, datetime
from decimal import Decimal

import dlt

ROUND = int(sys.argv[1])
dlt.config["destination.replace_strategy"] = ["truncate-and-insert", "insert-from-staging", "staging-optimized"][ROUND]
MOMENT = datetime(2024, 5, 1, tzinfo=UTC)
events = [{"id": n, "at": MOMENT, "raw": b"\0\xff", "note": "it's\n\\ü"} for n in range(100 * (ROUND + 1))]
orders = [
    {"id": n, "total": Decimal("1.25"), f"added{ROUND}": True, "lines": [{"item": "a"}, {"item": "b"}]}
    for n in range(ROUND * 5, ROUND * 5 + 10)
]


def merged(name, strategy, **hints):
    return dlt.resource(orders, name=name, write_disposition={"disposition": "merge", "strategy": strategy}, **hints)


pipeline = dlt.pipeline("shop", destination="postgres", dataset_name="shop")
resources = [
    dlt.resource(events, name="events").apply_hints(incremental=dlt.sources.incremental("id"), primary_key="id"),
    dlt.resource(orders, name="latest", write_disposition="replace", file_format="csv"),
    merged("orders", "delete-insert", primary_key="id"),
    merged("upserted", "upsert", primary_key="id"),
    merged("history", "scd2", columns={"lines": {"data_type": "json"}}),
]
print(pipeline.run(resources))

dataset, distinct = pipeline.dataset(), 10 + 5 * ROUND
assert dict(dataset.row_counts().fetchall()) == {
    "events": len(events),
    "latest": 10,
    "latest__lines": 20,
    "orders": distinct,
    "orders__lines": 2 * distinct,
    "upserted": distinct,
    "upserted__lines": 2 * distinct,
    "history": 10 * (ROUND + 1),
}
at, raw, note = dataset.table("events").select("at", "raw", "note").fetchone()
assert (at, bytes(raw), note) == (MOMENT, b"\0\xff", events[0]["note"])
assert dataset("SELECT sum(total) FROM history WHERE _dlt_valid_to IS NULL").fetchone() == (Decimal("12.5"),)
