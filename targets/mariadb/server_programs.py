"""Where MariaDB and MySQL keep their data."""

from __future__ import annotations

from collections.abc import Mapping
from typing import ClassVar

from splitbrain.harness.core.protocols.server_programs import ServerProgram


class MysqlServer(ServerProgram):
    """A server of either product."""

    name = "mysql"
    default_folders: ClassVar[Mapping[str, str]] = dict.fromkeys(("mysqld", "mysqld_safe", "mariadbd"), "/var/lib/mysql")
    bitnami_apps = ("mysql", "mariadb", "mariadb-galera")
    secret_variables = ("MYSQL_ROOT_PASSWORD",)  # Oracle's image reads the file of that name, if there is one


SERVER_PROGRAMS = (MysqlServer(),)
