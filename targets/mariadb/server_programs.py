"""How MariaDB and MySQL start in a container, where they keep their data, and what may manage their failovers."""

from __future__ import annotations

from collections.abc import Mapping
from typing import ClassVar

from splitbrain.harness.core.protocols.server_programs import OutsideManager, ServerProgram

TARGETS = ("mysql", "mariadb")


class MysqlServer(ServerProgram):
    """A server of either product."""

    name = "mysql"
    images: ClassVar[Mapping[str, str]] = {"mysql": "mysqld", "mariadb": "mariadbd"}
    joining_tools = ("mysql", "mysqlsh", "mariadb")
    temporary_servers: ClassVar[Mapping[str, int]] = {"mysqld": 3306, "mariadbd": 3306}
    outside_managers = (
        OutsideManager(TARGETS, "maxscale", "MaxScale"),
        OutsideManager(TARGETS, "orchestrator", "Orchestrator"),
        OutsideManager(TARGETS, "replication-manager", "replication-manager"),
        OutsideManager(TARGETS, "masterha_manager", "MHA"),
    )
    default_folders: ClassVar[Mapping[str, str]] = dict.fromkeys(("mysqld", "mysqld_safe", "mariadbd"), "/var/lib/mysql")
    bitnami_apps = ("mysql", "mariadb", "mariadb-galera")
    secret_variables = ("MYSQL_ROOT_PASSWORD",)  # Oracle's image reads the file of that name, if there is one


SERVER_PROGRAMS = (MysqlServer(),)
