"""The format of table files, and the platforms that install their library."""

import struct
import tomllib
from pathlib import Path

import pytest
from packaging.requirements import Requirement

from exdbsql.engine.disk.rocks import Rocks


@pytest.mark.rocksdb
def test_table_files_have_the_format_of_release_0_3_0(tmp_path):
    rocks = Rocks(tmp_path, 1 << 20)
    rocks.write(b"", [(b"key", b"value" * 1000)])
    rocks.flush()
    rocks.stop()
    (file,) = tmp_path.glob("*.sst")
    data = file.read_bytes()
    xxh3, block_based_table = 4, 0x88E241B785F4CFF7
    assert struct.unpack("<B40xIQ", data[-53:]) == (xxh3, 6, block_based_table)
    assert b"LZ4" in data
    assert len(data) < 5000


@pytest.mark.parametrize(
    ("python", "system", "machine", "has_wheel"),
    [
        ("3.14", "linux", "x86_64", True),
        ("3.14", "linux", "aarch64", True),
        ("3.14", "darwin", "arm64", True),
        ("3.14", "darwin", "x86_64", True),
        ("3.14", "win32", "AMD64", True),
        ("3.15", "linux", "x86_64", False),
        ("3.14", "win32", "ARM64", False),
        ("3.14", "linux", "armv7l", False),
        ("3.14", "freebsd14", "amd64", False),
    ],
)
def test_rocksdict_is_required_where_it_has_a_wheel(python, system, machine, has_wheel):
    project = tomllib.loads((Path(__file__).parents[3] / "pyproject.toml").read_text(encoding="utf-8"))["project"]
    (marker,) = [one.marker for one in map(Requirement, project["dependencies"]) if one.name == "rocksdict"]
    assert marker.evaluate({"python_version": python, "sys_platform": system, "platform_machine": machine}) is has_wheel
