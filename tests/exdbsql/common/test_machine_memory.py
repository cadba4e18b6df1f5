"""The memory of the machine or container, and shares of it."""

import pytest

from exdbsql.common import machine_memory
from exdbsql.common.machine_memory import budget_bytes, usable_bytes

MB = 2**20
V2 = "30 24 0:26 / /sys/fs/cgroup rw,nosuid shared:4 - cgroup2 cgroup2 rw,nsdelegate\n"
V1 = "36 30 0:32 {} /sys/fs/cgroup/memory rw,relatime - cgroup cgroup rw,cpu,memory\n"
NO_LIMIT = "9223372036854771712\n"


@pytest.mark.parametrize(
    ("groups", "mounts", "files", "expected"),
    [
        ("0::/\n", V2, {"memory.max": f"{300 * MB}\n"}, 300),
        ("0::/a/b\n", V2, {"a/b/memory.max": "max\n", "a/memory.max": f"{400 * MB}\n"}, 400),
        ("0::/a/b\n", V2, {"a/b/memory.max": f"{300 * MB}\n", "a/memory.max": f"{400 * MB}\n"}, 300),
        ("0::/a\n", V2, {"a/memory.max": f"{400 * MB}\n", "a/memory.high": f"{350 * MB}\n"}, 350),
        ("0::/a:b c\n", V2, {"a:b c/memory.max": f"{300 * MB}\n"}, 300),
        ("0::/a\n", V2, {"a/memory.max": "max\n", "other/memory.max": f"{300 * MB}\n"}, None),
        (
            "4:cpu,memory:/a/b\n0::/\n",
            V1.format("/") + V2,
            {"memory/a/b/memory.limit_in_bytes": NO_LIMIT, "memory/a/memory.limit_in_bytes": f"{500 * MB}\n"},
            500,
        ),
        (
            "4:memory:/docker/x y\n",
            V1.format(r"/docker/x\040y"),
            {
                "memory/memory.limit_in_bytes": NO_LIMIT,
                "memory/memory.stat": f"cache 4096\nhierarchical_memory_limit {450 * MB}\n",
            },
            450,
        ),
        ("4:memory:/a\n", V1.format("/b"), {"memory/memory.limit_in_bytes": f"{300 * MB}\n"}, None),
        ("nonsense", "nonsense", {}, None),
    ],
)
def test_the_least_limit_of_the_control_groups_counts(tmp_path, groups, mounts, files, expected):
    physical = usable_bytes(tmp_path)
    texts = {f"sys/fs/cgroup/{name}": text for name, text in files.items()}
    for name, text in {"proc/self/cgroup": groups, "proc/self/mountinfo": mounts, **texts}.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    assert usable_bytes(tmp_path) == (physical if expected is None else expected * MB)


@pytest.mark.parametrize(
    ("share", "expected"), [("100%", 3200), ("25%", 800), ("1%", 256), ("512MB", 512), ("8 GB", 8192)]
)
def test_a_share_is_resolved(monkeypatch, share, expected):
    monkeypatch.setattr(machine_memory, "usable_bytes", lambda: 4000 * MB)
    assert budget_bytes(share) == expected * MB


@pytest.mark.parametrize("share", ["", "auto", "0%", "101%", "1.5GB", "-1GB", "2", "100MB", "2GB\n", "٢GB"])
def test_another_text_is_refused(share):
    with pytest.raises(ValueError, match="expected a percentage|at least 256MB"):
        budget_bytes(share)
