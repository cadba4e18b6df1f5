"""The image's temporary folder, where the root of the volume is the data directory."""

from pathlib import Path

import pytest
from click.testing import CliRunner

import exdbsql
from exdbsql.shell.cli import main
from exdbsql.shell.subcommands.temporary_folder import IMAGE_TMPDIR


@pytest.mark.slow
def test_a_volume_with_the_temporary_folder_takes_a_new_or_a_restored_database(tmp_path):
    new, restored, backup = tmp_path / "new", tmp_path / "restored", tmp_path / "db.backup"
    for volume in (new, restored):
        (volume / Path(IMAGE_TMPDIR).name).mkdir(parents=True)
    exdbsql.connect(str(new)).close()
    for command in (["backup", str(new), str(backup)], ["restore", str(backup), str(restored)]):
        result = CliRunner().invoke(main, command)
        assert result.exit_code == 0, result.output
