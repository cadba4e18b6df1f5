"""A model of a file system with a volatile cache, and the states that a power cut can leave.

Only a sync of a file makes its contents durable, and only a sync of a directory its entries. Unsynced changes survive
in any combination. A rename and the write of one sector are atomic. Unwritten sectors read as before, or as zeros.

A *state* is a sorted tuple of (relative path, bytes), with None as the bytes of a directory.
"""

import shutil
from itertools import compress, product
from math import prod
from os.path import commonprefix
from random import Random
from typing import NamedTuple

SECTOR = 512
ROOT = 0


class File(NamedTuple):
    """`versions` starts with the durable contents. A failed sync has dropped the bytes in `dropped`."""

    versions: tuple = (b"",)
    dropped: range = range(0)

    @property
    def current(self):
        return self.versions[-1]

    def written(self, data):
        return File((*self.versions, data), range(self.dropped.start, min(self.dropped.stop, len(data))))

    def synced(self):
        data, dropped = self.current, self.dropped
        if not dropped:
            return File((data,))
        former = self.versions[0][dropped.start : dropped.stop].ljust(len(dropped), b"\0")
        return File((data[: dropped.start] + former + data[dropped.stop :], data), dropped)

    def failed(self):
        """Linux marks pages as clean after a failed sync, so the next sync does not write them."""
        return File(self.versions, range(len(commonprefix([self.versions[0], self.current])), len(self.current)))

    def outcomes(self):
        old, new = self.versions[0], self.current
        if len(self.versions) == 1:
            return [old]
        blank = old[: len(new)].ljust(len(new), b"\0")
        dirty = [at for at in range(0, len(new), SECTOR) if new[at : at + SECTOR] != blank[at : at + SECTOR]]
        holes = [_with_sectors(new, blank, [at]) for at in dirty[:1] + dirty[-1:]]
        overwritten = [at for at in dirty if at + SECTOR <= len(old)]
        for mask in _subsets(len(overwritten)):
            holes.append(_with_sectors(old, new.ljust(len(old), b"\0"), compress(overwritten, mask)))
        torn = [new[: (len(old) + len(new)) // 2], new[:-1]] if len(new) > len(old) else []
        return list(dict.fromkeys([*self.versions, blank, *holes, *torn, new + old[len(new) :]]))


def _subsets(count):
    """Masks for all subsets of a few changes. Of more: each prefix, each change alone, and all but one."""
    if count <= 3:
        return product((False, True), repeat=count)
    tests = [test for n in range(count) for test in (n.__gt__, n.__eq__, n.__ne__)]
    return [*(map(test, range(count)) for test in tests), [True] * count]


def _with_sectors(data, source, offsets):
    mixed = bytearray(data)
    for at in offsets:
        mixed[at : at + SECTOR] = source[at : at + SECTOR]
    return bytes(mixed)


class Directory(NamedTuple):
    """`durable` maps names to inode numbers. Each of `changes` updates it atomically; None removes a name."""

    durable: dict
    changes: tuple = ()

    @property
    def current(self):
        return self._after(self.changes)

    def synced(self):
        return Directory(self.current)

    def failed(self):
        return self

    def outcomes(self):
        return [self._after(compress(self.changes, mask)) for mask in _subsets(len(self.changes))]

    def _after(self, changes):
        entries = dict(self.durable)
        for change in changes:
            entries |= change
        return {name: number for name, number in entries.items() if number is not None}


def walk(contents, number=ROOT, prefix=""):
    """Yield (path, inode number) for a map of inode numbers to bytes or directory entries."""
    for name, child in sorted(contents[number].items()):
        yield prefix + name, child
        if isinstance(contents[child], dict):
            yield from walk(contents, child, f"{prefix}{name}/")


def _state(contents):
    return tuple((path, None if isinstance(contents[n], dict) else contents[n]) for path, n in walk(contents))


def cached(inodes):
    """The contents that a running system shows."""
    return {number: inode.current for number, inode in inodes.items()}


def after_kill(inodes):
    """The state that a killed process leaves."""
    return _state(cached(inodes))


def after_power_cut(inodes):
    """All combinations of the inodes' outcomes, if they are few.

    Otherwise, each outcome of each inode while the others lose all or nothing, and some random combinations.
    A lock file keeps its newest contents, because they claim the most about the log.
    """
    kept = cached(inodes)
    locks = {number for path, number in walk(kept) if path.endswith("lock")}
    outcomes = {number: [inode.current] if number in locks else inode.outcomes() for number, inode in inodes.items()}
    if prod(map(len, outcomes.values())) <= 200:
        return _distinct(dict(zip(outcomes, one, strict=True)) for one in product(*outcomes.values()))
    lost = {number: some[0] for number, some in outcomes.items()}
    varied = [{number: one} for number, some in outcomes.items() if len(some) > 1 for one in some]
    rng = Random(len(varied))
    mixed = [{number: rng.choice(some) for number, some in outcomes.items()} for _ in range(8)]
    return _distinct([lost, kept, *(base | one for base in (lost, kept) for one in varied), *mixed])


def _distinct(combinations):
    return list(dict.fromkeys(map(_state, combinations)))


def write_state(state, root):
    """Replace the contents of a directory."""
    shutil.rmtree(root, ignore_errors=True)
    root.mkdir()
    for path, data in state:
        if data is None:
            (root / path).mkdir()
        else:
            (root / path).write_bytes(data)
    return root


def read_state(root):
    """The inverse of `write_state`."""
    return tuple((str(p.relative_to(root)), None if p.is_dir() else p.read_bytes()) for p in sorted(root.rglob("*")))
