"""The program that :mod:`.search_process` starts. It imports nothing of exdbsql, so that it starts quickly.

It reads one pickled search from standard input, and writes the spans of the matches and its processor time.
"""

import pickle
import sys
from itertools import islice
from time import process_time


def main() -> None:
    """Run the search. The first argument is the folder that contains the package `regex`."""
    sys.path.append(sys.argv[1])
    import regex

    source, flags, method, text, start, end, limit, seconds = pickle.load(sys.stdin.buffer)
    try:
        found = getattr(regex.compile(source, flags), method)(text, start, end, timeout=seconds)
        spans = [match.regs for match in (islice(found, limit) if method == "finditer" else filter(None, [found]))]
    except TimeoutError:
        spans = None
    pickle.dump((spans, process_time()), sys.stdout.buffer)


if __name__ == "__main__":
    main()
