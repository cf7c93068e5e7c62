"""What the rest of the harness knows about a disposable copy of a Compose project. `clusters/docker/copies` starts and removes it."""

from __future__ import annotations

import os
from typing import Any

import msgspec

from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.events.projects import MissingSettings
from splitbrain.harness.core.records.hosts import Hosting
from splitbrain.harness.core.verdicts.fix_steps import Step

UNTRACED = "system calls are traced only if Splitbrain's launcher starts the server, and your containers keep their entry points"

NO_VOLUME = "no service has a writable volume of its own"  # why a copy has no disks


class DiskRequest(msgspec.Struct, frozen=True):
    """What a run needs from the disks of its copy.

    folders   the data directories that its system file names
    services  patterns for those that have these folders; all, if it is empty
    effects   those of its faults that must be known when a disk is formatted
    found     service -> the data directories that an earlier copy had on no disk
    """

    folders: tuple[str, ...] = ()
    services: tuple[str, ...] = ()
    effects: tuple[str, ...] = ()
    found: dict[str, tuple[str, ...]] = {}


class CopyDiscarded(Exception):
    """Raised in the block of a copy that another one will replace. That copy is removed even under --keep."""


class BrokenService(SetupError):
    """A service has failed or is unhealthy. Any other SetupError of a start may be the machine's, and says nothing about the project."""


class CopySource(msgspec.Struct, frozen=True):
    """What to copy. It is false without files.

    files     the Compose files, as absolute paths; later ones override earlier ones
    profiles  the profiles to enable
    without   the services to leave out
    set_up    a shell command that forms the cluster once its containers are up
    env_files  the files with variables that replace `.env`, as absolute paths
    project_directory  the folder to which relative paths refer; "" for that of the first file
    change    an override that the copy starts without, but is prepared to get; "" for none
    read_as   "stack" or "compose", if the user has said what runs the files
    hosts     the number of hosts, if the user has given it
    """

    files: tuple[str, ...] = ()
    profiles: tuple[str, ...] = ()
    without: tuple[str, ...] = ()
    set_up: str = ""
    env_files: tuple[str, ...] = ()
    project_directory: str = ""
    change: str = ""
    read_as: str = ""
    hosts: int = 0

    def __bool__(self) -> bool:
        return bool(self.files)

    @property
    def folder(self) -> str:
        """The folder to which the files' relative paths refer."""
        return self.project_directory or os.path.dirname(self.files[0])

    @property
    def variable_files(self) -> tuple[str, ...]:
        """The files from which Compose takes variables; later ones override earlier ones. The default one need not exist."""
        return self.env_files or (os.path.join(self.folder, ".env"),)


class PublishedPort(msgspec.Struct, frozen=True):
    """A port of the Engine's host that leads to a service of the original, or would if that were running."""

    host_port: int
    service: str
    container_port: int
    protocol: str = "tcp"


class AdvertisedAddress(msgspec.Struct, frozen=True):
    """An address that servers are set to announce to their clients. `source` is the service or command that has the setting."""

    source: str
    host: str
    port: int


class PendingChange(msgspec.Struct, frozen=True):
    """An override that a copy is prepared to get.

    name      that of the user's file
    file      the copy's next Compose file, beside its present one
    replaced  the services whose settings it changes
    steps     the override's own, as far as they concern services of the copy
    locked_file  `file` with the override's lock, which Compose should refuse; "" if it has none
    """

    name: str
    file: str
    replaced: tuple[str, ...] = ()
    steps: tuple[Step, ...] = ()
    locked_file: str = ""


class SettingsFolder(msgspec.Struct, frozen=True):
    """A data folder with settings. Its `files` may have secrets, so it is never stored.

    owner    the service of the original, or the container of the copy
    path     where that sees it
    problem  why it could not be read, as a clause
    """

    owner: str
    path: str
    files: dict[str, str] = {}
    changed_at: float = 0.0
    problem: str = ""


class FixedSubnets(msgspec.Struct, frozen=True):
    """The subnets that a project's files prescribe, and the places that may name their addresses.

    tie     why no copy can have other subnets, as far as the settings show that; a clause, or ""
    paths   those on the Engine's host whose contents the copy gets
    """

    subnets: tuple[str, ...]
    tie: str = ""
    paths: tuple[str, ...] = ()
    images: tuple[str, ...] = ()


class Copy(msgspec.Struct, frozen=True):
    """A copy that is running. It is never stored, so each replay starts another.

    id        its objects are labelled as those of a run with this id, so that `splitbrain heal` removes them
    project   its Compose project
    file      its own Compose file, in a private folder: it may have secrets in clear text
    original  the names by which a command would reach the original: its project first, then its containers, volumes and networks
    disks     the report on its disks, as `copies/disks/disks.py` describes it
    notes     how it differs from the original in ways that can matter for a verdict
    jobs      the one-shot services that have run at its start
    host      the cluster whose `copy_host` has started it; "" if Docker has
    absent_stores  each service that seems to hold data but is left out -> why, as a clause
    data_services  the services that seem to be a store or a part of one, by their settings alone
    workers   the services that have neither finished nor opened a port at its start
    stalled   each of those that only repeats an error -> what it does, as the end of a sentence
    folder_owners  the services that alone mount the data folder of a well-known server, and so are no jobs even if they have ended
    dependencies  service -> those in its `depends_on`
    original_projects  the name that its files give the original, and those under which that was started
    original_folders   the original's data folders that start empty here, until the copy has got their settings
    storage_differences  service -> why its folders may have other owners or contents than the original's, as a clause
    hosting   on which hosts the original's services run, if its files say that
    fixed_subnets  None if the project has none, or this copy has others
    """

    id: str
    project: str
    file: str
    original: tuple[str, ...] = ()
    disks: dict[str, Any] = {}
    notes: tuple[str, ...] = ()
    original_ports: tuple[PublishedPort, ...] = ()  # those that the Engine reports come before those that only the file has
    advertised: tuple[AdvertisedAddress, ...] = ()
    jobs: tuple[str, ...] = ()
    host: str = ""
    absent_stores: dict[str, str] = {}
    data_services: tuple[str, ...] = ()
    workers: tuple[str, ...] = ()
    change: PendingChange | None = None
    stalled: dict[str, str] = {}
    folder_owners: tuple[str, ...] = ()
    dependencies: dict[str, tuple[str, ...]] = {}
    original_projects: tuple[str, ...] = ()
    original_folders: tuple[SettingsFolder, ...] = ()
    missing_settings: tuple[MissingSettings, ...] = ()
    storage_differences: dict[str, str] = {}
    hosting: Hosting = Hosting()
    fixed_subnets: FixedSubnets | None = None

    @property
    def differences(self) -> dict[str, str]:
        """Service -> one reason why its files may behave otherwise than the original's. Any note counts for all services."""
        noted = dict.fromkeys(self.dependencies, f"the copy differs from it ({self.notes[0]})") if self.notes else {}
        added = {service: "the copy has added a volume" for service, points in self.disks.get("added", {}).items() if points}
        return noted | added | self.storage_differences

    @property
    def environment(self) -> dict[str, str]:
        """The variables with which `docker compose` in a user's command means this copy."""
        return {"COMPOSE_PROJECT_NAME": self.project, "COMPOSE_FILE": self.file}
