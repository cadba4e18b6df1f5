"""Runs exdbsql's command line and counts its Python calls or bytecodes, for calls.py.

    python counting_node.py FOLDER calls|bytecodes serve ...

The process sends its counts to each client of a Unix socket in FOLDER. Counting begins with the first client.
"""

import json
import os
import re
import runpy
import socket
import sys
import threading
from collections import Counter, defaultdict
from pathlib import Path
from types import FrameType


def read_counts(path: Path) -> Counter[str]:
    """Return a node's counts so far, by `file:function`."""
    with socket.socket(socket.AF_UNIX) as client:
        client.connect(str(path))
        return Counter(json.load(client.makefile()))


class Tracer:
    def __init__(self, unit: str) -> None:
        self._event = "call" if unit == "calls" else "opcode"
        self._counts: defaultdict[tuple[str, str], int] = defaultdict(int)
        self._is_on = False

    def trace(self, frame: FrameType, event: str, _: object) -> object:
        if not self._is_on:
            return None
        if event == self._event:
            self._counts[frame.f_code.co_filename, frame.f_code.co_qualname] += 1
        if self._event == "call":
            return None
        frame.f_trace_lines, frame.f_trace_opcodes = False, True
        return self.trace

    def serve(self, server: socket.socket) -> None:
        while True:
            with server.accept()[0] as client:
                self._is_on = True
                counts = Counter[str]()
                for (file, function), number in self._counts.copy().items():
                    counts[f"{re.sub(r'.*/(exdbsql|python3[.0-9]*)/', '', file)}:{function}"] += number
                client.sendall(json.dumps(counts).encode())


def main() -> None:
    folder, tracer = sys.argv.pop(1), Tracer(sys.argv.pop(1))
    server = socket.create_server(f"{folder}/{os.getpid()}", family=socket.AF_UNIX)
    threading.Thread(target=tracer.serve, args=[server], daemon=True).start()
    threading.settrace(tracer.trace)
    sys.settrace(tracer.trace)
    runpy.run_module("exdbsql", run_name="__main__")


if __name__ == "__main__":
    main()
