"""What a target knows about a server program: where it has its configuration and its data, and how a fix's steps log in to it.

A target lists these as `SERVER_PROGRAMS` in the module `server_programs` of its package. They apply to each container of a project,
whichever system is tested.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from typing import ClassVar, NamedTuple, Protocol

from splitbrain.harness.core.events.projects import ServiceLaunch
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.core.settings.registry import collect_from_targets
from splitbrain.harness.core.util.launchers import name_program

PLAIN_PATH = r"/[\w./@+-]+"  # one that no variable or quoting can change
ReadText = Callable[[str], str | None]  # a path in a container -> the text of that file; None if it cannot be read


class RunningContainer(Protocol):
    """A container whose launch is being recorded. `processes` has the command line or the title of each."""

    processes: Sequence[str]

    def has_file(self, path: str) -> bool:
        """Return whether something exists at this path."""

    def read_file(self, path: str) -> str | None:
        """Return the text of a small file, or None if it cannot be read."""

    def may_have_written(self, path: str) -> bool:
        """Return whether the container may have written this existing file. A mount over it would then break its start."""


class PlannedStart(NamedTuple):
    """How a service is going to start. `programs` has the last part of each word of `command`, which includes the entry point."""

    command: str
    programs: Collection[str]
    image_command: Sequence[str]
    variables: Mapping[str, str]
    working_folder: str


class StepLogin(NamedTuple):
    """How the steps of a fix get the login of a server.

    target    the one whose options `user` and `password` have it
    user_variable, password_variable  those that a step names to get them
    refusals  what a step prints if the server has refused the login
    """

    target: str
    user_variable: str
    password_variable: str
    refusals: Sequence[str]


class OutsideManager(NamedTuple):
    """A failover manager whose settings are not read.

    targets     those whose servers it manages
    program     how the name of its program begins
    title       its name in messages
    fails_over  false if it needs a script of the user for that
    """

    targets: Sequence[str]
    program: str
    title: str
    fails_over: bool = True


class ServerProgram:
    """A program of a system, such as its server or its failover manager. Each member but `name` is optional.

    name             as in `Change.program`
    images           the name of an image -> its entry point, if that has another name; Kubernetes does not tell it
    bitnami_apps     the values of BITNAMI_APP_NAME in its images from Bitnami
    default_folders  a word of a command -> where that server keeps its data unless it is told otherwise
    data_variable    a regular expression for the variables that name its data folders, besides those like DATA_DIR
    inner_folder     a regular expression for the end of the path of a folder that it makes in its data folder
    secret_variables  those whose value is a password, or else the path of a file that has it
    starters         the programs that run before its server does, so that a run must wait
    joining_tools    the programs with which a script joins its servers into a cluster
    temporary_servers  a program that its image's entry script first runs for itself, until the real one replaces the script -> its port
    unseen_settings  a part of an image's name or a command -> the tool that stores settings there in a form that no target reads
    outside_managers  what may promote its replicas from another container
    address_advice   the role of a node that keeps using a peer's old address -> what to know besides fixed addresses, without a period
    rollback_advice  how to keep a replaced primary from leading again after `down` and `up`, likewise
    step_login       how the steps of its fixes log in, if they do
    """

    name: ClassVar[str]
    images: ClassVar[Mapping[str, str]] = {}
    bitnami_apps: ClassVar[Sequence[str]] = ()
    default_folders: ClassVar[Mapping[str, str]] = {}
    data_variable: ClassVar[str] = ""
    inner_folder: ClassVar[str] = ""
    secret_variables: ClassVar[Sequence[str]] = ()
    starters: ClassVar[Sequence[str]] = ()
    joining_tools: ClassVar[Sequence[str]] = ()
    temporary_servers: ClassVar[Mapping[str, int]] = {}
    unseen_settings: ClassVar[Mapping[str, str]] = {}
    outside_managers: ClassVar[Sequence[OutsideManager]] = ()
    address_advice: ClassVar[Mapping[str, str]] = {}
    rollback_advice: ClassVar[str] = ""
    step_login: ClassVar[StepLogin | None] = None

    def find_config(self, argv: Sequence[str]) -> str | None:
        """Return the path of the main configuration in a process's arguments; "" if they name none, and None for another program."""
        return None

    def list_config_files(self, argv: Sequence[str]) -> Iterable[str]:
        """Return the paths of the files of a process that a target finds in `Container.files`. By default, that is its main one."""
        path = self.find_config(argv)
        return [path] if path else []

    def read_login_files(self, container: Container, argv: Sequence[str], read: ReadText) -> None:
        """Read each file that defines the accounts of a process. One may name another. All are kept in `Container.files`."""

    def complete_launch(self, launch: ServiceLaunch, container: RunningContainer) -> None:
        """Add what the writer of its fixes needs, but no secret. This is called for each container, whatever runs in it."""

    def is_joining(self, process: str) -> bool:
        """Return whether the command line of a process is that of one of `joining_tools`."""
        return name_program([process]) in self.joining_tools

    def guess_folders(self, start: PlannedStart) -> list[str] | None:
        """Return the default data folders if they depend on the start, which `default_folders` cannot express. Otherwise return None."""
        return None


def list_server_programs() -> Sequence[ServerProgram]:
    """Return those of all registered targets."""
    return collect_from_targets("server_programs")


def list_step_logins() -> list[StepLogin]:
    """Return the logins that a step may ask for."""
    return [program.step_login for program in list_server_programs() if program.step_login]


def name_bitnami_product(app: str) -> str:
    """Return the word that Bitnami uses in the paths and variables of all variants of an image, such as the one for a cluster."""
    return app.partition("-")[0]
