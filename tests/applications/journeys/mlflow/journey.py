"""Each step uses another node."""

import os

import mlflow
import psycopg2

nodes = os.environ["URLS"].split()


def use_node(number):
    mlflow.set_tracking_uri(nodes[number % 3].replace("postgresql:", "postgresql+psycopg2:"))
    return mlflow.MlflowClient()


def names(*arguments, **options):
    return [run.info.run_name for run in client.search_runs([experiment], *arguments, **options)]


use_node(0)
experiment = mlflow.set_experiment("tea").experiment_id
for number in range(5):
    use_node(number)
    with mlflow.start_run(run_name=f"r{number}") as run:
        mlflow.log_params({"depth": number, "kind": "green" if number % 2 else "black"})
        mlflow.set_tag("who", "me")
        for step in range(3):
            mlflow.log_metric("loss", 1 / (number + step + 1), step=step)
        mlflow.log_metric("odd", float("nan") if number == 2 else float("inf"))

client = use_node(2)
assert names("params.kind = 'green' and metrics.loss < 0.9", order_by=["metrics.loss"]) == ["r3", "r1"]
assert names(order_by=["metrics.odd DESC", "params.depth"]) == ["r0", "r1", "r3", "r4", "r2"]
assert len(client.get_metric_history(run.info.run_id, "loss")) == 3

client.create_registered_model("pot")
version = client.create_model_version("pot", run.info.artifact_uri, run.info.run_id)
client.set_registered_model_alias("pot", "best", version.version)
client = use_node(0)
assert client.get_model_version_by_alias("pot", "best").run_id == run.info.run_id
assert [model.name for model in client.search_registered_models("name ILIKE 'P%'")] == ["pot"]

with mlflow.start_span("pour") as span:
    span.set_inputs({"cups": 2})
mlflow.flush_trace_async_logging()
client = use_node(1)
assert len(mlflow.search_traces(locations=[experiment], return_type="list")) == 1
client.delete_run(run.info.run_id)
assert len(names()) == 4

cursor = psycopg2.connect(nodes[2]).cursor()
cursor.execute(
    "INSERT INTO secrets (secret_id, secret_name, encrypted_value, wrapped_dek, kek_version, masked_value, created_at,"
    " last_updated_at) VALUES ('1', 'key', '', '', 1, '*', 0, 0)"
)
try:
    cursor.execute("UPDATE secrets SET secret_name = 'other'")
    raise AssertionError("the trigger did not fire")
except psycopg2.errors.RaiseException as error:
    assert "immutable" in str(error)
