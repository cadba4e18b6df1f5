"""Records the samples that do not exist yet: `python tests/compatibility/samples/record.py`.

It needs the git history, a package index, and each release's Python on the PATH. A sample is never recorded again,
unless you delete it. After a release, add it to `RELEASES`, and the definitions of its level to workload.py.

| Folder | Samples |
|---|---|
| standalone | A killed embedded database with its backup, archive and replication slot (databases.py) |
| cluster | The same for three nodes. One lags, and only the leader has the last entry. |
| site | A hub, and a site with unshipped rows (sites.py) |
| case | What a test declares with `frozen.Program` or `frozen.ClusterScript` |

Each sample is a tar file. Its sample.json has the answers that the release gave, and the versions of its libraries.
"""

import contextlib
import importlib
import json
import os
import socket
import sys
import tarfile
import tempfile
from functools import partial
from pathlib import Path

HERE = Path(__file__).resolve().parent
TESTS = HERE.parent.parent
sys.path += [str(path) for path in (HERE.parent, TESTS, TESTS.parent / "examples", TESTS.parent)]

import databases
import frozen
import sites
from nodes import configured
from releases import RELEASES

LOWER_LEVELS = [
    (["0.1.0"], ["0.1.1", "0.1.1", "0.1.0"]),
    (["0.1.1"], ["0.2.0", "0.2.0", "0.1.1"]),
    (["0.2.0"], ["0.3.0", "0.3.0", "0.2.0"]),
    (["0.3.0"], ["0.4.0"] * 3),
    (["0.1.1", "0.2.0"], ["0.5.0", "0.5.0", "0.2.0"]),
    (["0.3.0"], ["0.5.0"] * 3),
    (["0.4.0"], ["0.5.0"] * 3),
]
"""The releases whose levels a cluster has activated, and those of its nodes. Up to level 2, an old member must stay."""


def samples():
    """Yield the name of each sample, the releases that write it, and a function that does so."""
    releases = list(RELEASES.values())
    for release in releases:
        yield f"standalone/{release.version}", [release], partial(databases.standalone, [release])
        yield f"cluster/{release.version}", [release], partial(databases.cluster, [release])
        yield f"site/{release.version}", [release], partial(sites.site, release)
        if release.level >= 4:
            yield f"site/{release.version}-confined", [release], partial(sites.site, release, is_confined=True)
    yield f"standalone/{releases[-1].version}-since-0.1.0", releases, partial(databases.standalone, releases)
    for versions in LOWER_LEVELS:
        lineage, later = ([RELEASES[version] for version in part] for part in versions)
        name = f"cluster/{later[0].version}-at-level-{lineage[-1].level}"
        yield name, lineage + later, partial(databases.cluster, lineage, later)
    for case in declared_cases():
        release = RELEASES[case.version]
        if isinstance(case, frozen.Program):
            yield case.sample.name, [release], partial(run_program, case, release)
        else:
            origin = RELEASES[case.origin]
            yield case.sample.name, [release, origin], partial(run_script, case, release, origin)


def declared_cases():
    for path in sorted(TESTS.rglob("test_*.py")):
        if "\nimport frozen\n" in path.read_text(encoding="utf-8"):
            importlib.import_module(".".join(path.relative_to(TESTS.parent).with_suffix("").parts))
    return frozen.CASES.values()


def run_program(case, release):
    text = None if case.make_input is None else json.dumps(case.make_input())
    output = release.run("-c", f"import sys, exdbsql\n{case.code}", "data", *case.arguments, text=text)
    return {"source": case.source, "output": output}


def run_script(case, release, origin):
    with configured(release, 3) as nodes:
        nodes.releases[0] = origin
        Path("schema.sql").write_text(case.schema, encoding="utf-8")
        nodes.start_all()
        session = nodes.connect_consistent(0)
        session.run(case.statements)
        return {"source": case.source, "nodes": nodes.configurations, "answers": session.answers(case.queries)}


def is_kept(path):
    """The logs of the nodes and of RocksDB have paths of this machine, and no database reads them."""
    return not (path.name.startswith("LOG") or (path.suffix == ".log" and path.stem.startswith("node")))


def anonymous(member):
    return member.replace(uid=0, gid=0, uname="", gname="", mtime=int(member.mtime), deep=False)


def pack(target):
    paths = sorted(filter(is_kept, Path().rglob("*")))
    for path in filter(Path.is_file, paths):
        for folder in (Path.cwd(), TESTS.parent):
            assert bytes(folder) not in path.read_bytes(), f"{path} names the folder {folder}"
    target.parent.mkdir(exist_ok=True)
    with tarfile.open(target, "w:xz", preset=9) as archive:
        for path in paths:
            archive.add(path, recursive=False, filter=anonymous)


def hide_host_name():
    """Table files name the host that wrote them. Root can give this process and its children another name."""
    with contextlib.suppress(PermissionError):
        os.unshare(os.CLONE_NEWUTS)
        socket.sethostname("localhost")


def main(prefix=""):
    hide_host_name()
    for name, releases, write in samples():
        if name.startswith(prefix) and not (target := frozen.Sample(name).path).exists():
            print(name, flush=True)
            with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder):
                expected = write() | {"releases": {one.version: one.describe() for one in dict.fromkeys(releases)}}
                Path(frozen.MANIFEST).write_text(json.dumps(expected, indent=1), encoding="utf-8")
                pack(target)


if __name__ == "__main__":
    main(*sys.argv[1:])
