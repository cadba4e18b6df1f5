"""``python -m tests.simulation``: run seeds of the simulator, or replay one with its dialogue.

python -m tests.simulation SEED           replay one seed, every message and event a line
python -m tests.simulation FIRST LAST     run these seeds; those that fail are told with the end of their dialogue
python -m tests.simulation soak [FIRST]   run seeds until stopped (from a random one), and say so now and then

A mode can follow the seeds. Without one, soak runs every mode for each hundredth seed.

  engine, definition: The real engine as the state machine, without and with DDL
  migration: Conversions and new constraints beside writes, and new tables on several nodes
  builds: DDL that each node has built ahead fully, partly or not at all, beside writes to the same table
  columns: Tables of many column types change, and their snapshots and checkpoints store rows by column.
  disks: Durable nodes that crash together and can lose their disk or membership file
  scopes: Membership changes and diskless restarts on two to five nodes
  star: A hub with sites that dial only the voters
  confinedstar: The same with confined sites, one of which invents messages
  leases, wildclocks: Current reads on nodes that pause, with clock rates that differ by up to 10% or fourfold
  farleases: The same on links with unequal delays, which the nodes measure rightly or wrongly
  blackouts: All nodes lose their state and must form one new cluster.
  advisory: Holders of advisory locks keep them or are ended, through stalls and partitions that last for seconds.
  sick: Disks are slow, hang, fill or are damaged, and applies and links are slow. Healthy nodes must finish their
    work within a bound.
  health: The faults of other modes, with health states
  batches: The faults of other modes, with durable nodes that batch their entries
  sequences: Ordered values beside blocks, setval and ALTER SEQUENCE, with pauses and drifting clocks
  exchange: SCATTER and GATHER, checked against a ledger of dots. 2b7 is change 7 of node 2's second incarnation.
  durable: The same with real storage, in /dev/shm if it exists
  staged, staged-durable: Exchanges in many steps. Each seed kills the origin, a peer or the leader in one phase.
  cancelled, cancelled-durable: The same, while clients cancel exchanges in any phase.
  interrupted: The same as staged-durable, with checkpoints while an exchange is logged and DDL while it is installed.
  placed, placed-durable: The same as staged, while nodes keep the tables in memory, keep them on disk, or move them.
  histories, placed-histories: The same with a history of commits. Its replay must give each node's rows, and a
    consumer moves between the nodes.
  partial, newest, quarantine, counters: Row filters, eviction, crashes, restores and DDL on real storage, with each
    of these features
  column-merges, column-chain: The policy newest_column under those faults, and on a hub with confined sites
  visibility: Rows move between confined sites that evict them and fetch from two voters.
  evictions, cascades: No eviction loses the last copy or the parent of a row, through cuts and power failures.
  locked-rows: Under newest_column, a transaction that holds a row lock commits although exchanges run.
  ways-out, ways-out-by-column: Large quarantines, their statements and wrong clocks on confined sites leave nothing stuck.
  moving-rows: A row that moves to another key or table is never missing, although voters refuse and discard moves.
  chain: Two voters exchange rows with confined sites, one of which forges its shipments.
  chain-hidden: Its sites update rows whose later versions are hidden from them.
  chain-lagging: The voters of that hub refuse to judge while they lag.
  chain-deletes: The same hub meets refused cascades, old tombstones and counter rows that a site inserts again.
  chain-counters: Sites delete and insert counter rows with and without the rights, and the voters discard entries.
  aborts: A confined site aborts a voter's operation, and floods the log with verdicts before the commit arrives.
  policies: Conflict policies with skewed clocks and overlapping exchanges
  ranges: Keys stay unique while nodes go offline, lose their disks or return to older copies.
  detachments: Durable nodes detach, change replicated rows and crash, also after a removal that has timed out.
  readings: Nodes with different start-up schemas, and the checks of the handshake
  engine-disks: The real engine on durable nodes
  reads, regrets: Read marks; changes of ranks that are taken back
  cramped, paced: Long snapshots

The modes from partial to ranges choose each step and each crash of their nodes (exdbsim/scenario.py). From chain on,
their replicas also meet message faults, partitions and transfers of leadership. Only in ranges is the engine the
replica's state machine.

A rule to disable can follow exchange, durable, staged, staged-durable, cancelled, interrupted or placed-durable, as in
"4711 exchange dots-of-rows-given-up". An unknown name lists the rules.
"""

import itertools
import sys
import time
from collections.abc import Iterable, Sequence
from pathlib import Path
from random import SystemRandom

sys.path.insert(0, str(Path(__file__).parent))
sys.path.append(str(Path(__file__).parent.parent))

from exdbsim.runs import BROKEN, KINDS, SeedFailure, run_kind

TELL_EVERY = 500
SOAK_EVERY = 100


def main(arguments: list[str]) -> int:
    """Exit code 1 when a seed fails."""
    breakable = {"exchange", "durable", "staged", "staged-durable", "cancelled", "interrupted", "placed-durable"}
    broken = arguments.pop() if breakable.intersection(arguments[-2:-1]) else ""
    if broken and broken not in BROKEN:
        print("rules of an exchange that can be broken:", *BROKEN, sep="\n")
        return 2
    kind = arguments.pop() if arguments and arguments[-1] in KINDS else ""
    forever = arguments[:1] == ["soak"]
    numbers = arguments[1:] if forever else arguments
    if not all(a.isdecimal() for a in numbers) or not (len(numbers) <= 1 if forever else 1 <= len(numbers) <= 2):
        print(__doc__, "All modes: " + ", ".join(filter(None, KINDS)), sep="\n")
        return 2
    if forever:
        first = int(numbers[0]) if numbers else SystemRandom().randrange(10**6, 10**9)
        return run(itertools.count(first), [kind] if kind else list(KINDS))
    if len(numbers) == 2:
        return run(range(int(numbers[0]), int(numbers[1]) + 1), [kind], broken)
    try:
        world = run_kind(int(numbers[0]), kind, trace=True, broken=broken)
    except SeedFailure as failure:
        print(failure)
        return 1
    print("\n".join(world.trace or []), "the seed holds", sep="\n")
    return 0


def run(seeds: Iterable[int], kinds: Sequence[str], broken: str = "") -> int:
    """Run seeds, and go on after failures. Returns the exit code."""
    began, count, failed = time.perf_counter(), 0, []
    try:
        for seed in seeds:
            for kind in kinds if seed % SOAK_EVERY == 0 else kinds[:1]:
                try:
                    run_kind(seed, kind, broken=broken)
                except SeedFailure as failure:
                    failed.append(f"{seed} {kind} {broken}".strip())
                    print(failure, flush=True)
            count += 1
            if count % TELL_EVERY == 0:
                print(f"{count} seeds up to {seed}, {time.perf_counter() - began:.0f} s, failed: {failed}", flush=True)
    except KeyboardInterrupt:
        print()
    print(f"{count} seeds ({time.perf_counter() - began:.1f} s), failed: {failed}")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
