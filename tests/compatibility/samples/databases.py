"""Writes the standalone and cluster samples into the current directory. Each function returns what a sample must give."""

import time
from contextlib import ExitStack
from pathlib import Path

import frozen
import workload
from nodes import checkpoints, configured, is_logged, write_checkpoints
from releases import Process, Session

import exdbsql
from waiting import eventually

HISTORY_LEVEL = 4
"""The first level with archives and replication slots."""
LAGGING = 2
ARCHIVE_WAIT_S = 5
"""More than two intervals of an archive."""


class Writer:
    """Runs the parts of the workload, and collects the scripts that check them."""

    def __init__(self):
        self.level, self.scripts, self.expected = -1, [], {"refused": {}}

    def run(self, session, statements, traps):
        self.expected["refused"] |= session.run([*statements, *workload.traps(traps)])
        self.scripts += workload.trap_probes(traps)

    def first(self, session, release, level):
        """Add the definitions of the levels up to `level`. Each release in a sample's lineage does this."""
        if self.level < HISTORY_LEVEL <= level:
            session.execute(workload.CREATE_SLOT)
        self.run(session, workload.between(workload.FIRST, self.level + 1, level), release.version.replace(".", ""))
        self.level = level

    def second(self, session, release, **options):
        if self.level >= HISTORY_LEVEL:
            session.execute(frozen.SLOT_CHANGES.format("get"))
        self.run(session, workload.between(workload.SECOND, 0, self.level), "second")
        self.scripts += workload.between(workload.PROBES, 0, self.level)
        if release.level >= 1:
            self.expected["backup"] = session.answers(self.scripts)
            session.call("backup", "backup", options)
        if self.level >= HISTORY_LEVEL:
            time.sleep(0.1)
            [[self.expected["moment"]]] = session.execute("SELECT clock_timestamp()")
            time.sleep(0.1)

    def third(self, session):
        self.run(session, (), "third")
        self.expected["level"] = self.level
        if self.level >= HISTORY_LEVEL:
            self.expected["slot"] = session.execute(frozen.SLOT_CHANGES.format("peek"))
            time.sleep(ARCHIVE_WAIT_S)


def standalone(lineage):
    """A directory that each release of `lineage` has written in turn."""
    writer = Writer()
    Path("schema.sql").write_text(workload.SCHEMA, encoding="utf-8")
    for release in lineage:
        with ExitStack() as stack:
            stack.callback((process := Process(release)).kill)
            options = {"archive": "archive"} if release.level >= HISTORY_LEVEL else {}
            session = Session(process, "open", "data", workload.SCHEMA, options)
            writer.first(session, release, release.level)
            if release is lineage[-1]:
                written = write_checkpoints([(release, session)])
                writer.second(session, release)
                writer.third(session)
                writer.expected["answers"] = session.answers(writer.scripts)
    assert checkpoints() == written, "a checkpoint has replaced the log"
    return writer.expected


def cluster(lineage, later=()):
    """Three nodes that have activated the level of each release of `lineage` in turn.

    `later` has the releases with which the nodes then run, without an activation.
    """
    writer = Writer()
    with configured(lineage[0], 3) as nodes:
        Path("schema.sql").write_text(workload.SCHEMA, encoding="utf-8")
        for release in lineage:
            restart(nodes, [release] * 3, release.level)
            with nodes.connect_consistent(0) as session:
                if release is not lineage[0]:
                    session.execute("ALTER CLUSTER UPGRADE")
                writer.first(session, release, release.level)
        if later:
            restart(nodes, later, writer.level)
            with nodes.connect_consistent(0) as session:
                writer.first(session, later[0], writer.level)
        sessions = [nodes.connect_consistent(node) for node in nodes.nodes]
        sessions[0].run(["SCATTER spread TO 1", *workload.BEFORE_DOUBT])
        sessions[LAGGING].execute("INSERT INTO own VALUES (20)")
        written = write_checkpoints(list(zip(nodes.releases, sessions, strict=True)))

        abort_an_entry(nodes, sessions)
        sessions[LAGGING].execute("INSERT INTO own VALUES (21)")
        writer.second(sessions[0], nodes.releases[0], all_nodes=nodes.releases[LAGGING].level > 0)
        is_local = [script for script in writer.scripts if script.endswith(workload.NODE_LOCAL)]
        lagging = sessions[LAGGING].answers(is_local)
        time.sleep(ARCHIVE_WAIT_S * (writer.level >= HISTORY_LEVEL))
        nodes.kill(LAGGING)
        nodes.wait_for(0, lambda: nodes.leader() != LAGGING)
        sessions[0].execute("RESET synchronous_commit")
        writer.third(sessions[0])
        answers = [session.answers(writer.scripts) for session in sessions[:LAGGING]]
        assert nodes.level() == writer.level
        in_doubt = leave_in_doubt(nodes, writer.level)
    assert checkpoints() == written, "a checkpoint has replaced the log"
    assert not is_logged("THIRD", f"state{LAGGING}")
    answers.append(answers[1] | lagging)
    return writer.expected | {"nodes": nodes.configurations, "answers": answers, "in_doubt": in_doubt}


def restart(nodes, releases, level):
    nodes.stop()
    nodes.releases = list(releases)
    for node in nodes.nodes:
        if level >= HISTORY_LEVEL and "archive" not in nodes.config(node):
            nodes.edit(node, r"\Z", '\n[archive]\nurl = "archive"\n')
    nodes.start_all()


def abort_an_entry(nodes, sessions):
    """Both followers commit the same key while the leader is paused. The log gets both entries, and one is aborted."""
    leader = nodes.leader()
    rivals = {node: session for node, session in enumerate(sessions) if node != leader}
    for node, session in rivals.items():
        session.run(["BEGIN", f"INSERT INTO seat VALUES (1, 'rival {node}'), ({node + 2}, 'guest of {node}')"])
    nodes.pause(leader)
    for session in rivals.values():
        session.begin_commit()
    time.sleep(0.15)
    nodes.resume(leader)
    aborted = []
    for node, session in rivals.items():
        try:
            session.process.receive()
        except exdbsql.Error:
            aborted.append(node)
    [node] = aborted
    eventually(lambda: all(is_logged(f"rival {node}", f"state{one}") for one in nodes.nodes), "the aborted entry")


def leave_in_doubt(nodes, level):
    """Kill the leader once it has stored an entry that the paused follower cannot acknowledge.

    Return the leader, and its answers without and with that transaction.
    """
    leader = nodes.leader()
    session = nodes.connect(leader)
    before = session.answers(workload.DOUBT_PROBES)
    session.run(["BEGIN", *(one.format(code="a" if level < 4 else "abc") for one in workload.IN_DOUBT)])
    after = {query: sorted(repr(tuple(row)) for row in session.execute(query)) for query in workload.DOUBT_PROBES}
    nodes.pause(1 - leader)
    session.begin_commit()
    eventually(lambda: is_logged("only the leader has this", f"state{leader}"), "the leader's entry")
    time.sleep(0.1)
    nodes.kill_all()
    return {"leader": leader, "aborted": before, "committed": after}
