"""Materializes this node's partition, or checks what all nodes have recorded."""

import os
import sys

import dagster as dg

HIVES = dg.DynamicPartitionsDefinition(name="hives")


@dg.asset(partitions_def=HIVES)
def honey(context):
    return dg.Output(5, metadata={"hive": context.partition_key})


@dg.asset(partitions_def=HIVES)
def jars(honey):
    return honey * 2


@dg.asset(check_specs=[dg.AssetCheckSpec("clean", asset="wax")])
def wax():
    return dg.MaterializeResult(check_results=[dg.AssetCheckResult(passed=True)])


def run(instance):
    node = os.environ["NODE"]
    instance.add_dynamic_partitions("hives", [node])
    assert dg.materialize([honey, jars, wax], instance=instance, partition_key=node, tags={"node": node}).success


def check(instance):
    events = instance.event_log_storage
    assert instance.get_runs_count(dg.RunsFilter(statuses=[dg.DagsterRunStatus.SUCCESS])) == 3
    (last,) = instance.get_runs(dg.RunsFilter(tags={"node": "2"}))
    assert instance.get_run_stats(last.run_id).steps_succeeded == len(instance.get_run_step_stats(last.run_id)) == 3
    assert set(instance.get_asset_keys()) == {honey.key, jars.key, wax.key}
    assert instance.get_materialized_partitions(jars.key) == {"0", "1", "2"}
    records = instance.fetch_materializations(honey.key, limit=10).records
    assert sorted(record.asset_materialization.metadata["hive"].value for record in records) == ["0", "1", "2"]
    statuses = instance.get_status_by_partition(jars.key, ["0", "1", "2"], HIVES)
    assert [status.name for status in statuses.values()] == ["MATERIALIZED"] * 3
    checks = events.get_asset_check_execution_history(dg.AssetCheckKey(wax.key, "clean"), limit=10)
    assert [one.status.name for one in checks] == ["SUCCEEDED"] * 3

    events.set_concurrency_slots("press", 1)
    assert [events.claim_concurrency_slot("press", last.run_id, step).is_claimed for step in "ab"] == [True, False]
    events.free_concurrency_slot_for_step(last.run_id, "a")
    assert events.claim_concurrency_slot("press", last.run_id, "b").is_claimed

    instance.reindex()
    instance.wipe_assets([jars.key])
    instance.delete_run(last.run_id)
    assert (instance.get_runs_count(), len(instance.get_asset_keys()), instance.all_logs(last.run_id)) == (2, 2, [])


with dg.DagsterInstance.get() as opened:
    {"run": run, "check": check}[sys.argv[1]](opened)
