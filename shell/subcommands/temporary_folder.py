"""Maintains the temporary folder of the container image.

Restores, checks, dumps and imports copy whole databases to ``TMPDIR``. A container's ``/tmp`` is often memory, so the
Dockerfile points that variable at the volume. Python would fall back to ``/tmp`` if the folder were missing.
"""

import os
import shutil
from contextlib import suppress
from pathlib import Path
from typing import Final

from exdbsql.schema.files import strict_paths
from exdbsql.schema.files.volumes import TEMPORARY_FOLDER

IMAGE_TMPDIR: Final = f"/var/lib/exdbsql/{TEMPORARY_FOLDER}"


def prepare_temporary_folder(*, cleans: bool) -> None:
    """In the image, create the folder. `cleans` deletes what killed commands have left, unless another one runs."""
    if os.environ.get("TMPDIR") != IMAGE_TMPDIR:
        return
    import fcntl

    with suppress(OSError):  # A command may run without a writable volume.
        os.makedirs(IMAGE_TMPDIR, exist_ok=True)
        descriptor = os.open(IMAGE_TMPDIR, os.O_RDONLY)  # Its lock lasts until the process ends.
        if cleans:
            with suppress(BlockingIOError):
                fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
                for folder in strict_paths.glob(Path(IMAGE_TMPDIR), "exdbsql-*"):
                    shutil.rmtree(folder, ignore_errors=True)
        fcntl.flock(descriptor, fcntl.LOCK_SH)
