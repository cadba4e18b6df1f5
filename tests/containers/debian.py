"""Installs the image's system files into a folder: ``python -m tests.containers.debian FOLDER``. It needs a mirror.

The folder gets Debian's essential packages and those that the Dockerfile names. The real base image has some more, so
what works here does not depend on them.
"""

import re
import subprocess
import sys
from pathlib import Path

DOCKERFILE = (Path(__file__).parents[2] / "Dockerfile").read_text().replace("\\\n", "")


def install(folder: Path) -> None:
    (release,) = set(re.findall(r"^FROM python:[\d.]+-slim-(\w+)", DOCKERFILE, re.MULTILINE))
    (packages,) = re.findall(r"apt-get install --yes --no-install-recommends ([^&]+)", DOCKERFILE)
    options = ["--quiet", "--variant=essential", "--dpkgopt=force-unsafe-io", f"--include={','.join(packages.split())}"]
    options += [f"--dpkgopt=path-exclude=/usr/share/{name}/*" for name in ("doc", "locale")]
    unfinished = folder.with_suffix(".new")
    subprocess.run(["rm", "-rf", "--one-file-system", folder, unfinished], check=True)
    subprocess.run(["mmdebstrap", *options, release, unfinished], check=True)
    unfinished.rename(folder)


if __name__ == "__main__":
    install(Path(sys.argv[1]))
