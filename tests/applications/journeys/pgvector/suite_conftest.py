"""Replaces the conftest.py that the source distribution lacks. pg8000 does not read PGPORT."""

import os

import numpy  # noqa: F401 - the tests import these two from here
from scipy import sparse  # noqa: F401
from sqlalchemy import Engine, event


@event.listens_for(Engine, "do_connect")
def use_port(dialect, record, arguments, options):
    options["port"] = int(os.environ["PGPORT"])
