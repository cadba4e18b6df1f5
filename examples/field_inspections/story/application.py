"""The Django processes of a node: its admin, and `manage.py`."""

import json
import os
import subprocess
import sys
from typing import Any

from field_inspections.story.ledger import Ledger
from field_inspections.story.network import PROJECT, VOTERS, Network


class Application:
    """`release` is the package of the code that runs. The ledger gets each value that the admin writes."""

    def __init__(self, network: Network, ledger: Ledger, node: int, release: str) -> None:
        self._ledger = ledger
        self._environment = {name: text for name, text in os.environ.items() if not name.startswith("PG")} | {
            "PGHOST": "127.0.0.1",
            "PGPORT": str(network.sql_ports[node]),
            "PGUSER": "office" if node in VOTERS else f"site_{node}",
            "DJANGO_SETTINGS_MODULE": f"{release}.settings",
        }
        self._process = subprocess.Popen(
            [sys.executable, "-m", "story.browser"],
            cwd=PROJECT,
            env=self._environment,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )

    def close(self) -> None:
        self._process.communicate()

    def manage(self, *arguments: str, **variables: str) -> None:
        command = [sys.executable, "manage.py", *arguments, "--settings=inspections.settings"]
        subprocess.run(command, cwd=PROJECT, env=self._environment | variables, check=True, stdout=subprocess.DEVNULL)

    def log_in(self, username: str, password: str) -> bool:
        return self._call("log_in", username, password)

    def add(self, model: str, **fields: Any) -> int:
        """Return the key of the new row. `model` is as in the admin's URLs, such as "auth/user"."""
        return self._call("submit", f"{model}/add", fields)

    def edit(self, model: str, key: int, page: str = "change", **fields: Any) -> None:
        self._call("submit", f"{model}/{key}/{page}", fields)

    def _call(self, *call: Any) -> Any:
        print(json.dumps(call), file=self._process.stdin, flush=True)
        if not (answer := self._process.stdout.readline()):
            raise RuntimeError(f"the application has failed in {call}")
        result, writes = json.loads(answer)
        for write in writes:
            self._ledger.note(*write)
        return result
