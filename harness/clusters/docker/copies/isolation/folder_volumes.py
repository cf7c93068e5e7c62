"""Gives a copy the files of named volumes that stand for a folder of the project, by `driver_opts` with `o: bind`.

Such a volume often has the project's scripts or configuration. It stays a volume, so Docker still fills an empty one from the image.
`binds.py` takes over those whose files another mount has too.
"""

from __future__ import annotations

from splitbrain.harness.clusters.docker.compose.model import Model
from splitbrain.harness.clusters.docker.copies.isolation.binds import Survey, get_volume_folder, is_within
from splitbrain.harness.clusters.docker.copies.isolation.host_files import FOLDER


def choose_seeds(model: Model, project_folder: str, survey: Survey) -> dict[str, str]:
    """Return volume -> the folder whose files it starts with. The model must still have the original's volumes.

    A folder that cannot be copied starts empty. So do those that are mounted in the same place, since a replica with its old data would
    not follow a primary that starts afresh.
    """
    mounts = [mount for service in model["services"].values() for mount in service.get("volumes", ()) if mount["type"] == "volume"]
    folders = {mount["source"]: get_volume_folder(model["volumes"][mount["source"]]) for mount in mounts if mount.get("source")}
    folders = {key: folder for key, folder in folders.items() if folder and is_within(folder, project_folder)}
    if not folders:
        return {}
    facts = survey(dict.fromkeys(folders.values(), True))
    unfit = {key for key, folder in folders.items() if facts[folder].kind != FOLDER or facts[folder].problem or facts[folder].is_large}
    places = {mount["target"] for mount in mounts if mount.get("source") in unfit}
    emptied = {mount.get("source") for mount in mounts if mount["target"] in places}
    return {key: folder for key, folder in folders.items() if key not in emptied}
