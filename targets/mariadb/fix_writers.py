"""Writes the fixes of MariaDB and MySQL into a Compose override, as flags."""

from __future__ import annotations

from splitbrain.harness.run.overrides.flags import Flags
from splitbrain.harness.run.overrides.writers import FixWriter
from splitbrain.targets.mariadb.server_programs import MysqlServer


class MysqlWriter(FixWriter):
    """Changes a server of either product."""

    program = MysqlServer.name
    flags = Flags(
        ("mysqld", "mariadbd", "mysqld_safe", "mariadbd-safe"),
        other_modes=("--initialize", "--initialize-insecure"),
        bitnami_apps=MysqlServer.bitnami_apps,
        bitnami_takes_arguments=False,
    )


FIX_WRITERS = (MysqlWriter(),)
