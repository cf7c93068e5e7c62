"""Builds Splitbrain as its users get it: a wheel, to be installed outside the checkout."""

import os
import subprocess
import sys
import sysconfig
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory

TOP = Path(__file__).parents[2]


@cache
def _get_wheel_folder():
    return TemporaryDirectory(prefix="splitbrain-wheel-")  # removed when this process ends


@cache
def build_wheel():
    """Build the wheel once, and return its path."""
    command = [
        sys.executable,
        "-m",
        "pip",
        "wheel",
        "-q",
        "--disable-pip-version-check",
        "--no-deps",
        "-w",
        _get_wheel_folder().name,
        str(TOP),
    ]
    subprocess.run(command, check=True, timeout=300)
    return next(Path(_get_wheel_folder().name).glob("*.whl"))


PYTHON_WRAPPER = """#!/bin/sh
'{python}' "$@" && if [ "$1 $2" = "-m venv" ]; then echo '{others}' >$(echo "$3"/lib/python*/site-packages)/others.pth; fi
"""


def make_offline_env(folder):
    """Return an environment in which new virtualenvs see this one's packages except Splitbrain, so that pip need not fetch them."""
    (folder / "others").mkdir()
    for path in Path(sysconfig.get_path("purelib")).iterdir():
        if "splitbrain" not in path.name and path.suffix != ".pth":
            (folder / "others" / path.name).symlink_to(path)
    (folder / "bin").mkdir()
    python = PYTHON_WRAPPER.format(python=Path(sys.executable).resolve(), others=folder / "others")
    for name, text in (("python3", python), ("pytest", '#!/bin/sh\nexec python3 -m pytest "$@"\n')):  # whichever python3 is first on PATH
        (folder / "bin" / name).write_text(text)
        (folder / "bin" / name).chmod(0o755)
    return {**os.environ, "PATH": f"{folder / 'bin'}:{os.environ['PATH']}", "PIP_NO_INDEX": "1", "PIP_DISABLE_PIP_VERSION_CHECK": "1"}
