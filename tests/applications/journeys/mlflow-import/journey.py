"""Adds the run with the given number, and reads it with all earlier ones."""

import sys

import mlflow

url, number = sys.argv[1], int(sys.argv[2])
mlflow.set_tracking_uri(url)
client = mlflow.MlflowClient()
mlflow.set_experiment(f"tea{number}")
with mlflow.start_run(run_name=f"r{number}") as run:
    mlflow.log_param("store", url.partition(":")[0])
    mlflow.log_metrics({"loss": 1 / (number + 3), "odd": float("nan")})
client.create_registered_model(f"pot{number}")
client.create_model_version(f"pot{number}", run.info.artifact_uri, run.info.run_id)

experiments = [each.experiment_id for each in client.search_experiments()]
runs = client.search_runs(experiments, "metrics.loss < 0.9", order_by=["metrics.loss DESC"])
assert [run.data.metrics["loss"] for run in runs] == [1 / (each + 3) for each in range(number + 1)]
assert number == 0 or runs[0].data.params["store"] == "sqlite"
assert client.get_model_version("pot0", "1").run_id == runs[0].info.run_id
