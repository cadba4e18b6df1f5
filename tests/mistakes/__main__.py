"""Arguments: the seconds, the seed, and optionally the names of the mistakes."""

import sys
import tempfile
from collections import Counter
from pathlib import Path

from .trial import run_trial

with tempfile.TemporaryDirectory() as folder:
    print(Counter(run_trial(Path(folder, "cluster"), float(sys.argv[1]), int(sys.argv[2]), sys.argv[3:])))
