"""Where MongoDB has its configuration and its data."""

from __future__ import annotations

import posixpath
from collections.abc import Iterable, Mapping, Sequence
from typing import ClassVar

from splitbrain.harness.core.protocols.containers import find_option_value
from splitbrain.harness.core.protocols.server_programs import ServerProgram


class MongodbServer(ServerProgram):
    """A `mongod`, whose file may have any name."""

    name = "mongodb"
    images: ClassVar[Mapping[str, str]] = {"mongo": "mongod", "mongodb": "mongod"}
    joining_tools = ("mongo", "mongosh")
    temporary_servers: ClassVar[Mapping[str, int]] = {"mongod": 27017}
    default_folders: ClassVar[Mapping[str, str]] = {"mongod": "/data/db"}
    bitnami_apps = ("mongodb", "mongodb-sharded")

    def list_config_files(self, argv: Sequence[str]) -> Iterable[str]:
        path = find_option_value(argv, "-f", "--config", "--config-file")
        return [path] if posixpath.basename(argv[0]) == "mongod" and path.startswith("/") else []


SERVER_PROGRAMS = (MongodbServer(),)
