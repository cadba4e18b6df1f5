"""Run the soak tests for a limited time. The next run continues where this one stops."""

import argparse
import fcntl
import math
import signal
import sys

from .kinds import ROOT, all_kinds
from .schedule import Run

STATE = ROOT / "build" / "soak" / "state.json"


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.soak", description=__doc__)
    parser.add_argument("minutes", type=float, help="the budget")
    minutes = parser.parse_args().minutes
    if not 0 < minutes < math.inf:
        parser.error("the budget must be a positive number of minutes")
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, signal.default_int_handler)
    STATE.parent.mkdir(parents=True, exist_ok=True)
    with STATE.with_name("lock").open("w") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return f"another run of the soak tests uses {STATE}"
        run = Run(all_kinds(), STATE, 60 * minutes)
        try:
            run.run()
        except KeyboardInterrupt:
            return run.report() or 130
        return run.report()


if __name__ == "__main__":
    sys.exit(main())
