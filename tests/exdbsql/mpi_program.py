"""What each process of an MPI job does in `test_mpi.py`; the argument names the function. A line of output begins with the rank."""

import faulthandler
import os
import signal
import sys
import threading
import time
from collections.abc import Callable
from typing import Any

from mpi4py import MPI

import exdbsql as exdb
from exdbsql.cluster.parameters import TcpParameters

RANK = MPI.COMM_WORLD.Get_rank()
SIZE = MPI.COMM_WORLD.Get_size()
DEADLINE_S = 60.0

SCHEMA = """
CREATE TABLE t (id integer PRIMARY KEY, words text NOT NULL);
CREATE DISTRIBUTED TABLE d (id integer PRIMARY KEY, node integer NOT NULL);
"""


class Node:
    """This process's node, its listener, and what was notified."""

    def __init__(self, silence_ms: int = 0, **parameters: Any) -> None:
        self.notified: list[tuple[int, int]] = []
        params = exdb.ClusterParams(
            nodeId=RANK, notifyCallback=lambda code, node: self.notified.append((code, node.node_id)), **parameters
        )
        if silence_ms:  # which applications cannot set over MPI
            object.__setattr__(params, "tcp", TcpParameters(keepAliveTime=silence_ms // 10))
        self.db = exdb.open_database(f"node{RANK}", exdb.load_dictionary(SCHEMA), params)
        self.listener = threading.Thread(target=self.db.connect().listen, daemon=True)
        self.listener.start()
        self.con = self.db.connect()

    def stop(self) -> None:
        """Together with all others."""
        self.con.stop()
        self.listener.join(DEADLINE_S)
        assert not self.listener.is_alive()
        self.db.close()


def say(*words: object) -> None:
    """A line of this process, in one piece."""
    sys.stdout.write(f"{RANK}: {' '.join(map(str, words))}\n")
    sys.stdout.flush()


def eventually(condition: Callable[[], object]) -> None:
    """Wait until the condition holds."""
    end = time.monotonic() + DEADLINE_S
    while not condition():
        assert time.monotonic() < end, "not in time"
        time.sleep(0.005)


def count(con: exdb.Connection) -> int:
    """Rows of t on this node."""
    (number,) = con.execute("SELECT count(*) FROM t").fetchone() or (0,)
    return int(number)


def wrong_parameters() -> None:
    """What is said where a node's place in the job is not what its parameters say."""
    nodes = [exdb.ClusterNodeParams("")] * (SIZE + 1)
    for parameters in ({"nodeId": RANK + 1}, {"nodeId": RANK, "nodes": nodes}):
        try:
            exdb.open_database("wrong", exdb.load_dictionary(SCHEMA), exdb.ClusterParams(nwtype="MPI", **parameters))
        except exdb.InvalidParameterError as error:
            say(str(error).replace("\n", " "))


def everything() -> None:
    """A cluster's whole life, and another one after it in the same processes, which one of them leaves."""
    wrong_parameters()
    node = Node(nwtype="MPI")
    con, other = node.con, node.db.connect()
    con.barrier()
    say("members", [(n.node_id, n.addr, n.qrank) for n in con.active_nodes()])

    # Each node commits, one row of 1 MB among them: that takes a connection for bulk.
    for number in range(10):
        con.execute("INSERT INTO t VALUES (?, ?)", (100 * RANK + number, "x" * (10**6 if number == 5 else 10)))
        con.commit()
    con.barrier()

    # All change one row at the same time, and one of them may.
    con.execute("UPDATE t SET words = ? WHERE id = 0", (f"of {RANK}",))
    other.barrier()
    try:
        con.commit()
        say("won")
    except exdb.ConflictError:
        con.rollback()
        say("conflict")
    con.barrier()

    # A commit is visible everywhere when it returns. MPI's own barrier does not pass through the log.
    other.autocommit = True
    other.execute("SET read_consistency = current")
    for turn in range(4 * SIZE):
        if turn % SIZE == RANK:
            other.execute("UPDATE t SET words = ? WHERE id = 1", (str(turn),))
        MPI.COMM_WORLD.Barrier()
        assert other.execute("SELECT words FROM t WHERE id = 1").fetchall() == [(str(turn),)]
        MPI.COMM_WORLD.Barrier()

    # DISTRIBUTED rows travel when they are told to.
    con.execute("INSERT INTO d VALUES (?, ?)", (RANK, RANK))
    con.commit()
    con.barrier()
    if RANK == 0:
        con.scatter(["d"])
        con.gather(["d"])
    con.barrier()
    say("distributed", con.execute("SELECT id FROM d ORDER BY id").fetchall())
    con.commit()

    # One leaves, and comes back to what happened meanwhile.
    con.barrier()
    if RANK == SIZE - 1:
        con.detach()
        eventually(lambda: len(con.active_nodes()) == 1)
        MPI.COMM_WORLD.Barrier()  # an application's own calls, beside those of the node
        con.attach()
    else:
        eventually(lambda: len(con.active_nodes()) == SIZE - 1)
        con.execute("INSERT INTO t VALUES (?, 'meanwhile')", (1000 + RANK,))
        con.commit()
        MPI.COMM_WORLD.Barrier()
        eventually(lambda: len(con.active_nodes()) == SIZE)
        assert (1, SIZE - 1) in node.notified and (0, SIZE - 1) in node.notified
    con.barrier()

    info = con.info()
    assert info.n_active_nodes == SIZE and info.rtrans_commit > 0
    assert info.bytes_recv > 0 and info.bytes_sent > (0 if RANK == SIZE - 1 else 10**6), info  # since the last attach
    say("digest", *con.execute("SELECT table_digest('t'), (SELECT count(*) FROM t)").fetchone() or ())
    con.commit()
    node.stop()

    again = Node(MPICluster=True, nodes=[exdb.ClusterNodeParams("")] * SIZE)
    again.con.barrier()
    say("again", again.con.execute("SELECT count(*) FROM t").fetchall(), len(again.con.active_nodes()))
    again.con.commit()
    again.con.barrier()
    if RANK == SIZE - 1:
        return  # the process exits beside its listener, without a word: that is noticed like a closed connection
    eventually(lambda: len(again.con.active_nodes()) == SIZE - 1)
    again.stop()


def fate() -> None:
    """The last process is paused, and comes back; then it is killed. The others notice, and go on."""
    node = Node(nwtype="MPI", nodes=[exdb.ClusterNodeParams("")] * SIZE, silence_ms=1000)
    con, last = node.con, SIZE - 1
    con.autocommit = True
    pids = MPI.COMM_WORLD.allgather(os.getpid())
    con.barrier()
    if RANK == 0:
        os.kill(pids[last], signal.SIGSTOP)
    if last != RANK:
        eventually(lambda: len(con.active_nodes()) == SIZE - 1)
        for number in range(100):
            con.execute("INSERT INTO t VALUES (?, 'beside one that is paused')", (1000 * RANK + number,))
    if RANK == 0:
        os.kill(pids[last], signal.SIGCONT)
    eventually(lambda: count(con) == 100 * last and len(con.active_nodes()) == SIZE)
    con.barrier()
    if last == RANK:
        say("came back")
        os.kill(os.getpid(), signal.SIGKILL)
    eventually(lambda: len(con.active_nodes()) == SIZE - 1)
    con.execute("INSERT INTO t VALUES (?, 'beside one that is dead')", (-1 - RANK,))
    eventually(lambda: count(con) == 101 * last)
    say("goes on")
    node.stop()
    os._exit(0)  # MPI's own end would wait for the dead one


if __name__ == "__main__":
    faulthandler.dump_traceback_later(120, exit=True)  # a job that hangs says where
    exdb.init_runtime(cluster=True)
    {"everything": everything, "fate": fate}[sys.argv[1]]()
