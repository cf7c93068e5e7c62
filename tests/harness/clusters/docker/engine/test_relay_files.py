"""The libraries that the helper's image gets for the relay work without anything else that is installed here."""

import shutil
import subprocess
import sys

from splitbrain.harness.clusters.docker.engine.images import list_relay_files


def test_a_library_can_read_its_own_version(tmp_path):
    for name, path in list_relay_files().items():
        if name.startswith("libraries/pamqp"):
            (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(path, tmp_path / name)
    script = "import importlib.metadata, pamqp; importlib.metadata.version('pamqp')"
    subprocess.run([sys.executable, "-S", "-c", script], cwd=tmp_path / "libraries", check=True)
