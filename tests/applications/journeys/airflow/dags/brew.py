"""A DAG with a mapped task."""

import os
from pathlib import Path

from airflow.sdk import dag, task


@dag(schedule=None)
def brew():
    @task
    def cups():
        return [1, 2]

    @task
    def double(n):
        return 2 * n

    @task
    def total(ns):
        Path(os.environ["AIRFLOW_HOME"], "total").write_text(str(sum(ns)))

    total(double.expand(n=cups()))


brew()
