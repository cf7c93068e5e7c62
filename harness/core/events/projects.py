"""A Compose project: where it comes from, how it starts, and what `down`, a reboot or an override does to it."""

from __future__ import annotations

from enum import StrEnum

import msgspec

from splitbrain.harness.core.events.base import Event
from splitbrain.harness.core.records.hosts import HostLayout
from splitbrain.harness.core.records.restarts import Boot, Host


class MissingSettings(msgspec.Struct, frozen=True):
    """Settings that a service has in the original, but not in the copy. `says` is a clause, and `hint` is the step that settles it."""

    service: str
    says: str
    hint: str


class Backing(StrEnum):
    """What holds the files of a folder in the original project."""

    NAMED_VOLUME = "named-volume"
    BIND_MOUNT = "bind-mount"
    ANONYMOUS_VOLUME = "anonymous-volume"
    IMAGE_VOLUME = "image-volume"
    TMPFS = "tmpfs"
    LAYER = "layer"

    @property
    def is_lasting(self) -> bool:
        """Whether it outlives `down`."""
        return self in (Backing.NAMED_VOLUME, Backing.BIND_MOUNT)


class ServiceStorage(msgspec.Struct, omit_defaults=True):
    """Where one service of the original keeps its files.

    mounts         mount point -> its backing, for the writable ones. A LAYER is a point at which only the copy has a volume
    data_mounts    the lasting ones that are meant for data, as far as their kinds and paths tell
    data_folders   where its containers were seen to write data
    borrows_mounts it has `volumes_from`
    empty_points   the LAYER points at which its image has no files, so that a volume there hides nothing
    user           the user that its containers start as; "" for root
    """

    mounts: dict[str, Backing] = {}
    data_mounts: list[str] = []
    data_folders: list[str] = []
    borrows_mounts: bool = False
    containers: int = 1
    has_restart_policy: bool = False
    empty_points: list[str] = []
    user: str = ""


class ProjectStorage(msgspec.Struct):
    """The storage of each service of the project, whether or not the run tests it."""

    services: dict[str, ServiceStorage]


class AppliedChange(msgspec.Struct, omit_defaults=True):
    """What applying an override has done to a project. The lists have the names of services.

    file         the override's name
    recreated    those whose containers were replaced
    steps        how many of the override's own steps succeeded
    failed_step  which one failed and why, as a clause
    emptied      service of the tested system -> why its new containers do not have the old ones' files, as a clause
    down         those that did not come back
    refused_up   whether Compose had refused a plain `up` before the steps, and left each container alone
    """

    file: str
    recreated: list[str] = []
    added: list[str] = []
    steps: int = 0
    failed_step: str = ""
    emptied: dict[str, str] = {}
    down: list[str] = []
    refused_up: bool = False


class ServiceLaunch(msgspec.Struct, omit_defaults=True):
    """How a container was started.

    entrypoint, command  those of its image; None for one with a secret
    variables        the names of those that have a value
    config_path      the main configuration that a server program was started with
    config_text      that file without comments, if a changed copy may be mounted over it
    config_obstacle  what keeps an override from changing that configuration, as a predicate
    program          the server program that has `config_path`
    mounts           mount point -> whether it is in memory
    image_volumes    the VOLUMEs of its image
    unlisted_volumes  those that Compose 1 does not hand on: it reads them from a record that only the classic builder fills
    server, port     the name of a server's executable, and its port, if its target needs them and its process shows them
    has_shell        whether it has /bin/sh
    has_tools        false for a build of the server that comes without its command-line tools
    """

    service: str
    image: str = ""
    entrypoint: list[str] | None = []
    command: list[str] | None = []
    variables: list[str] = []
    config_path: str = ""
    config_text: str = ""
    config_obstacle: str = ""
    program: str = ""
    mounts: dict[str, bool] = {}
    image_volumes: list[str] = []
    unlisted_volumes: list[str] = []
    server: str = ""
    port: int = 0
    has_shell: bool = True
    has_tools: bool = True


class ComposeFiles(Event, frozen=True, tag="compose-files"):
    """What the attached project was started with. The last two fields are empty by default."""

    files: list[str]
    env_files: list[str] = []
    project_directory: str = ""


class HostsAssumed(Event, frozen=True, tag="hosts"):
    """How the tested system lies on the hosts that its files name."""

    layout: HostLayout


class CopyAttached(Event, frozen=True, tag="copy"):
    """The run is on a disposable copy. `added_volumes` has, for each service, the mount points at which only the copy has one.

    `differences` is that of the `Copy`.
    """

    optional = ("differences",)

    id: str
    notes: list[str] = []
    added_volumes: dict[str, dict[str, list[str]]] = {}
    differences: dict[str, str] = {}


class SettingsMissing(Event, frozen=True, tag="missing-settings"):
    """The copy lacks settings of the original."""

    inlined = "missing"

    missing: MissingSettings


class Launches(Event, frozen=True, tag="launches"):
    """How the container of each node was started."""

    nodes: dict[str, ServiceLaunch]


class RestartPolicies(Event, frozen=True, tag="restart-policies"):
    """The project's containers, with their restart policies."""

    inlined = "host"

    host: Host


class Booted(Event, frozen=True, tag="boot"):
    """The project's host has rebooted, and Docker has started what it would."""

    inlined = "boot"

    boot: Boot


class ProjectDown(Event, frozen=True, tag="project-down"):
    """`down` has removed the project's containers."""

    inlined = "storage"

    storage: ProjectStorage


class SubnetsRenewed(Event, frozen=True, tag="subnets-renewed"):
    """After `down`, the networks without a fixed subnet were created anew."""

    former: list[str]
    present: list[str]


class RecreationDoubt(Event, frozen=True, tag="recreation-doubt"):
    """The run itself may be why the project did not work after `down` and `up`."""

    says: str


class SetUpAgain(Event, frozen=True, tag="set-up-again"):
    """The emptied system was set up again."""


class ChangePending(Event, frozen=True, tag="change-pending"):
    """The run has begun on a copy that has yet to get its override."""


class ChangeApplied(Event, frozen=True, tag="change-applied"):
    """The override was applied."""

    inlined = "change"

    change: AppliedChange


class ChangeDoubt(Event, frozen=True, tag="change-doubt"):
    """The run itself may be why the changed project did not work."""

    says: str


class LoginRemoved(Event, frozen=True, tag="login-removed"):
    """A server that had refused clients without a login serves them since the change."""

    node: str
