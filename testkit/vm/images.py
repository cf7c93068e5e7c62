"""Copies images from the host's Engine to one of the guest's, which can neither pull nor install anything.

Loading a base image takes minutes under emulation, and the fault agent's image changes with each edit. So layers that the guest already has
are left out of the archive. Its Engine does not look for their files.
"""

import json
import tarfile
import tempfile

from testkit.kubernetes.programs import run


def copy_image(name, guest_docker):
    """Copy an image, unless the guest has it. `guest_docker` are the words that run `docker` with the guest's Engine."""
    (image,) = json.loads(run("docker", "image", "inspect", name))
    ids = run(*guest_docker, "images", "--quiet").split()
    present = json.loads(run(*guest_docker, "image", "inspect", *ids)) if ids else []
    if any(each["Id"] == image["Id"] and name in each["RepoTags"] for each in present):
        return
    shared = max((_count_shared_layers(image, each) for each in present), default=0)
    with tempfile.TemporaryDirectory() as folder:
        run("docker", "save", "--output", f"{folder}/whole.tar", name)
        _drop_layers(f"{folder}/whole.tar", shared, f"{folder}/rest.tar")
        run(*guest_docker, "load", "--quiet", "--input", f"{folder}/rest.tar")


def _count_shared_layers(one, other):
    """Return how many layers, from the bottom, two images have in common."""
    same = [a == b for a, b in zip(one["RootFS"]["Layers"], other["RootFS"]["Layers"])]
    return [*same, False].index(False)


def _drop_layers(source, count, destination):
    """Copy an image's archive without its `count` lowest layers."""
    with tarfile.open(source) as whole, tarfile.open(destination, "w") as rest:
        layers = json.load(whole.extractfile("manifest.json"))[0]["Layers"]
        dropped = set(layers[:count]) - set(layers[count:])  # a layer can occur twice
        for member in whole:
            if member.name not in dropped:
                rest.addfile(member, whole.extractfile(member) if member.isfile() else None)
