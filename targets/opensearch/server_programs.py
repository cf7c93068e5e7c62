"""Where OpenSearch and Elasticsearch keep their data."""

from __future__ import annotations

from collections.abc import Mapping
from typing import ClassVar

from splitbrain.harness.core.protocols.server_programs import ServerProgram


class OpensearchServer(ServerProgram):
    """A node of either product."""

    name = "opensearch"
    default_folders: ClassVar[Mapping[str, str]] = {
        "eswrapper": "/usr/share/elasticsearch/data",
        "opensearch": "/usr/share/opensearch/data",
    }


SERVER_PROGRAMS = (OpensearchServer(),)
