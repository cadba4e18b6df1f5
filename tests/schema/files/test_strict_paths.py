"""An error in the search for a file never counts as its absence."""

import errno
import os
import re
from pathlib import Path
from unittest.mock import Mock

import pytest

from exdbsql.schema.files import strict_paths

ROOT = Path(__file__).parents[3]


def test_the_answers_are_those_of_pathlib(tmp_path):
    (tmp_path / "node-1").mkdir()
    for name in ("node-1.json", ".hidden"):
        (tmp_path / name).touch()
    (tmp_path / "loop").symlink_to("loop")
    for name in ("", "node-1", "node-1.json", "node-1.json/below", "missing", "loop"):
        path = tmp_path / name
        for question in ("exists", "is_file", "is_dir", "is_symlink"):
            assert getattr(strict_paths, question)(path) == getattr(path, question)(), (name, question)
        for pattern in ("*", "node-*", "node-[0-9]*/", "[!.]*"):
            assert set(strict_paths.glob(path, pattern)) == set(path.glob(pattern)), (name, pattern)


@pytest.mark.parametrize("number", [errno.EIO, errno.EMFILE, errno.EACCES])
def test_a_failed_call_is_raised(tmp_path, monkeypatch, number):
    with monkeypatch.context() as patch:
        for call in ("stat", "scandir"):
            patch.setattr(os, call, Mock(side_effect=OSError(number, "failed")))
        with pytest.raises(OSError, match="failed"):
            strict_paths.exists(tmp_path)
        with pytest.raises(OSError, match="failed"):
            strict_paths.glob(tmp_path, "*")


def test_the_source_avoids_the_methods_that_hide_errors():
    hiding = re.compile(
        r"(?<!strict_paths)(?<!entry)\.((exists|is_file|is_dir|is_symlink)\(\)|r?glob\()|Path\.(exists|is_\w+),"
    )
    files = [
        file for layer in ("exdbsql", "engine", "cluster", "schema", "shell") for file in ROOT.glob(f"{layer}/**/*.py")
    ]
    assert [file for file in files if hiding.search(file.read_text("utf-8"))] == []
