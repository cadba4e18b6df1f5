"""Runs a node that kills itself at a step of the migration: `python killed_node.py STEP serve -c FILE`.

replay           after the first command of the log that it applies
activation-N     after it has stored the entry that activates level N
checkpoint-N     before it completes a checkpoint that has begun at level N
old-files-N      after that checkpoint is valid, and before the files that it replaces are deleted
respelling       after it has committed one respelling
"""

import os
import signal
import sys

from exdbsql.cluster.replica.agreements import activation_of
from exdbsql.database.database import Database
from exdbsql.engine.log.wal import CheckpointFile, WriteAheadLog
from exdbsql.replication.durability.node_storage import NodeStorage
from exdbsql.replication.state_machine import ReplicatedStateMachine
from exdbsql.shell.cli import main


def watch(owner, name, *, before=lambda *_: None, after=lambda *_: None):
    """Pass the positional arguments of each call of a method to two functions."""
    method = getattr(owner, name)

    def call(*arguments, **options):
        before(*arguments)
        result = method(*arguments, **options)
        after(*arguments)
        return result

    setattr(owner, name, call)


def kill_at(step):
    levels = {"applied": 0, "checkpoint": 0}

    def reach(name):
        if name == step:
            print(f"killed at {step}", flush=True)
            os.kill(os.getpid(), signal.SIGKILL)

    def saved(_, save):
        for level in (5, 6):
            if any(entry.data == activation_of(level) for entry in save.entries):
                reach(f"activation-{level}")

    watch(ReplicatedStateMachine, "apply", after=lambda *_: reach("replay"))
    watch(NodeStorage, "save", after=saved)
    watch(ReplicatedStateMachine, "use_level", before=lambda _, level: levels.update(applied=level))
    watch(WriteAheadLog, "begin_segment", after=lambda _: levels.update(checkpoint=levels["applied"]))
    watch(CheckpointFile, "finish", before=lambda _: reach(f"checkpoint-{levels['checkpoint']}"))
    watch(WriteAheadLog, "forget_before", before=lambda *_: reach(f"old-files-{levels['checkpoint']}"))
    watch(Database, "commit_ddl", after=lambda *_: reach("respelling"))


if __name__ == "__main__":
    kill_at(sys.argv.pop(1))
    main()
