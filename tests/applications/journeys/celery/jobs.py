"""The tasks."""

import os
from pathlib import Path

import celery

url = os.environ["SQLALCHEMY_URL"]
app = celery.Celery("jobs", broker="sqla+" + url, backend=os.environ.get("BACKEND") or "db+" + url)


@app.task
def add(a, b):
    return a + b


@app.task
def tick():
    Path("ticked").touch()
