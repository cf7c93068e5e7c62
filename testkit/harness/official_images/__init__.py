"""Stand-ins for Docker's official images, for machines without a registry.

They have the originals' users, volumes, variables, commands and order of start-up, with servers from Debian, conda-forge and PyPI.
"""

import functools
import shutil
import subprocess
import tempfile
from pathlib import Path

from splitbrain.harness.clusters.install.recipes import wheel_programs
from splitbrain.targets.nats.start import RECIPES
from testkit.harness.copies import prepare_image


@functools.cache
def build_stand_in(name):
    """Return the tag of the stand-in for postgres, redis, mariadb, mysql or nats."""
    tag = f"standin/{name}"
    with tempfile.TemporaryDirectory() as context:
        shutil.copytree(Path(__file__).parent, context, dirs_exist_ok=True)
        command = ["docker", "build", "--quiet", "--tag", tag, "--file", f"{context}/{name}.Dockerfile", context]
        if name == "nats":
            shutil.copy(wheel_programs(RECIPES["2.15.1"], False, print)["nats-server"], context)
        elif name == "mysql":
            command += ["--build-arg", f"BASE={prepare_image(name, version='8.4.2')}"]
        else:
            prepare_image()  # also provides Debian's image
        subprocess.run(command, check=True)
    return tag
