"""Where PostgreSQL and its failover managers have their configuration and their data."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import ClassVar

import yaml

from splitbrain.harness.core.events.projects import ServiceLaunch
from splitbrain.harness.core.protocols.containers import find_option_value
from splitbrain.harness.core.protocols.server_programs import OutsideManager, RunningContainer, ServerProgram
from splitbrain.harness.core.secrets.written_secrets import has_written_secret

DATA_FOLDER = "/var/lib/postgresql"
YAML_ARGUMENT = re.compile(r"[^\s-]\S*\.ya?ml")
UNREADABLE = "is not a readable YAML file"


class PostgresServer(ServerProgram):
    """A primary or a standby."""

    name = "postgres"
    images: ClassVar[Mapping[str, str]] = {"postgresql": "postgres"}
    # A run that began during one of these would leave that server out, or would find only Patroni's etcd.
    starters = ("patroni", "pg_autoctl", "repmgr", "stolon-keeper", "initdb", "pg_basebackup")
    joining_tools = ("psql",)
    temporary_servers: ClassVar[Mapping[str, int]] = {"postgres": 5432}
    unseen_settings: ClassVar[Mapping[str, str]] = {"pg_auto": "pg_autoctl set", "stolon": "stolonctl update"}
    outside_managers = (OutsideManager(("postgres",), "pgpool", "Pgpool-II", fails_over=False),)
    default_folders: ClassVar[Mapping[str, str]] = {"pg_ctlcluster": DATA_FOLDER}
    data_variable = "PGDATA"
    bitnami_apps = ("postgresql", "postgresql-repmgr")


class RepmgrDaemon(ServerProgram):
    """The daemon of repmgr, whose file may have any name."""

    name = "repmgr"

    def list_config_files(self, argv: Sequence[str]) -> Iterable[str]:
        path = find_option_value(argv, "-f", "--config", "--config-file") or "/etc/repmgr.conf"
        return [path] if posixpath.basename(argv[0]) == "repmgrd" and path.startswith("/") else []


class PatroniDaemon(ServerProgram):
    """Patroni, whose file has its login and its store."""

    name = "patroni"
    rollback_advice = "Set `check_timeline: true` or `synchronous_mode: true` with `patronictl edit-config`, and keep etcd in a volume"
    default_folders: ClassVar[Mapping[str, str]] = {"patroni": DATA_FOLDER}

    def find_config(self, argv: Sequence[str]) -> str | None:
        names = [posixpath.basename(word) for word in argv]
        is_patroni = names[0].startswith(("python", "patroni")) and names[-2:-1] in (["patroni"], ["patroni.py"])
        return argv[-1] if is_patroni else None

    def list_config_files(self, argv: Sequence[str]) -> Iterator[str]:
        if any("patroni" in word for word in argv):  # it may be started as a script
            yield from filter(YAML_ARGUMENT.fullmatch, argv)
        path = self.find_config(argv)
        if path is not None and not YAML_ARGUMENT.fullmatch(path):  # it also takes a folder
            yield posixpath.join(path, "patroni.yml")

    def complete_launch(self, launch: ServiceLaunch, container: RunningContainer) -> None:
        if launch.program == self.name:
            launch.config_text, launch.config_obstacle = _read_yaml(container, launch.config_path)


SERVER_PROGRAMS = (PostgresServer(), RepmgrDaemon(), PatroniDaemon())


def _read_yaml(container: RunningContainer, path: str) -> tuple[str, str]:
    """Return the text of a file that may be copied, or else the obstacle."""
    try:
        config = yaml.safe_load(container.read_file(path) or "")
    except (yaml.YAMLError, ValueError, RecursionError):
        config = None
    if not isinstance(config, dict):
        return "", UNREADABLE
    if container.may_have_written(path):
        return "", "was written after the container was created"
    text = yaml.safe_dump(config, sort_keys=False)
    if has_written_secret(text):
        return "", "has a password"
    return text, ""
