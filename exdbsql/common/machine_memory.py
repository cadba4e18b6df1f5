"""Finds how much memory this process may use, and resolves a configured share of it.

A container's limit is that of its control group or of any group above it
(https://docs.kernel.org/admin-guide/cgroup-v2.html).
"""

import os
import re
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path, PurePosixPath
from typing import Final

MIN_BUDGET_BYTES: Final = 256 * 2**20
"""An empty node needs about a third of this."""

PEAK: Final = 1.25
"""A node's process stays below so many times its budget."""

_UNITS: Final = {"MB": 2**20, "GB": 2**30, "TB": 2**40}


def budget_bytes(share: str) -> int | None:
    """The bytes of a share such as "50%" or "2GB". A percentage gives None if the machine's memory is unknown.

    A percentage includes the `PEAK`, because the kernel kills a process that passes its container's limit once.

    Raises:
        ValueError: the text is neither, or is out of range.
    """
    found = re.fullmatch(r"([0-9]{1,9}) ?(%|MB|GB|TB)", share)
    if found is None:
        raise ValueError(f'expected a percentage such as "50%" or a size such as "512MB" or "2GB", not {share!r}')
    number, unit = int(found[1]), found[2]
    if unit != "%":
        if number * _UNITS[unit] < MIN_BUDGET_BYTES:
            raise ValueError(f"a node needs at least {MIN_BUDGET_BYTES // 2**20}MB, not {share}")
        return number * _UNITS[unit]
    if not 1 <= number <= 100:
        raise ValueError(f"expected a percentage between 1% and 100%, not {share}")
    total = usable_bytes()
    return None if total is None else max(int(total * number / 100 / PEAK), MIN_BUDGET_BYTES)


def size_bytes(size: str) -> int:
    """The bytes of a size such as "64MB". Other text and 0 raise ValueError."""
    found = re.fullmatch(r"([1-9][0-9]{0,8}) ?(MB|GB|TB)", size)
    if found is None:
        raise ValueError(f'expected a size such as "64MB" or "2GB", not {size!r}')
    return int(found[1]) * _UNITS[found[2]]


def usable_bytes(root: Path = Path("/")) -> int | None:
    """The least of the physical memory and the limits of the process's control groups, or None if all are unknown."""
    limits = []
    with suppress(AttributeError, ValueError, OSError):  # Windows has no sysconf
        limits.append(os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE"))
    for file in _limit_files(root):
        limits += map(int, re.findall(r"^(?:hierarchical_memory_limit )?([0-9]+)$", _read(file), re.MULTILINE))
    return min((limit for limit in limits if limit > 0), default=None)


def _limit_files(root: Path) -> Iterator[Path]:
    """The files with the memory limits of the process's groups and their visible ancestors."""
    groups = {}
    for controllers, path in re.findall(r"^[0-9]+:([^:\n]*):(.*)$", _read(root / "proc/self/cgroup"), re.MULTILINE):
        groups.update(dict.fromkeys(controllers.split(","), PurePosixPath(path)))
    mounts = r"^\S+ \S+ \S+ (\S+) (\S+) .* - (cgroup2?) \S+ (\S+)$"
    for top, place, kind, options in re.findall(mounts, _read(root / "proc/self/mountinfo"), re.MULTILINE):
        if kind == "cgroup2":
            group, names = groups.get(""), ("memory.max", "memory.high")
        elif "memory" in options.split(","):  # memory.stat also has the limit of ancestors that are not mounted
            group, names = groups.get("memory"), ("memory.limit_in_bytes", "memory.stat")
        else:
            continue
        if group is not None and group.is_relative_to(_unescaped(top)):
            below = group.relative_to(_unescaped(top))
            for folder in (below, *below.parents):
                yield from (root / _unescaped(place).lstrip("/") / folder / name for name in names)


def _unescaped(field: str) -> str:
    """A path of mountinfo, which writes spaces and backslashes as octal escapes."""
    return re.sub(r"\\([0-7]{3})", lambda found: chr(int(found[1], 8)), field)


def _read(file: Path) -> str:
    try:
        return os.fsdecode(file.read_bytes())
    except OSError:
        return ""
