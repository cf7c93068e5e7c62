"""The description of a copy that each step before its start reads and changes."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import NamedTuple

from splitbrain.harness.clusters.docker.compose.model import Model
from splitbrain.harness.clusters.docker.engine.engine import run_labels
from splitbrain.harness.core.protocols.copies import AdvertisedAddress, PublishedPort, SettingsFolder
from splitbrain.harness.core.records.hosts import Hosting


class Obstacle(NamedTuple):
    """A setting of a service that cannot be made private. `reason` continues a sentence that begins with the setting."""

    service: str
    setting: str
    reason: str


@dataclass
class Blueprint:
    """A copy that has not started yet. The fields that `Copy` has too mean the same.

    model   its Compose file. Each volume and network has an explicit `name`
    seeds   key of a volume -> the path on the Engine's host whose content it starts with
    staged  paths on that host whose copies cannot be volumes: single files, and folders of which a part is mounted too. Each maps to
            whether it exists. Their mounts stay bind mounts, whose sources begin with `binds.STAGE` until `filling.py` has made the copies
    emptied        those of the seeds and staged paths whose copies get only the owner and mode
    data_services  those that seem to be a store or a part of one
    folder_owners  those that alone mount the data folder of a well-known server
    original_tags  service with a build -> the tags that its image may have in the original
    gaps           what the copy lacks, or its servers share, each as a clause, since that may explain a failed start
    moved_networks  the keys of those that exist already, with another subnet than their fixed one
    """

    id: str
    model: Model
    original: tuple[str, ...] = ()
    seeds: dict[str, str] = field(default_factory=dict)
    notes: list[str] = field(default_factory=list)
    staged: dict[str, bool] = field(default_factory=dict)
    original_projects: tuple[str, ...] = ()  # the name that its files give the original, and those under which it was started
    advertised: tuple[AdvertisedAddress, ...] = ()
    original_ports: tuple[PublishedPort, ...] = ()
    emptied: set[str] = field(default_factory=set)
    data_services: list[str] = field(default_factory=list)
    folder_owners: list[str] = field(default_factory=list)
    absent_stores: dict[str, str] = field(default_factory=dict)
    original_tags: dict[str, list[str]] = field(default_factory=dict)
    gaps: list[str] = field(default_factory=list)
    original_folders: list[SettingsFolder] = field(default_factory=list)
    storage_differences: dict[str, str] = field(default_factory=dict)
    hosting: Hosting = field(default_factory=Hosting)
    moved_networks: set[str] = field(default_factory=set)

    @property
    def project(self) -> str:
        """The copy's Compose project."""
        return f"sb-{self.id}"

    def make_labels(self, role: str) -> dict[str, str]:
        """Return the labels by which an object is removed with the copy."""
        return run_labels(self.id, 0, role)
