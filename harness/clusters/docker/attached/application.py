"""Makes an application the entry point of the database that a run has attached to."""

from __future__ import annotations

from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.docker.facts.facts import inspect_containers
from splitbrain.harness.clusters.survey.application_map import ApplicationMap
from splitbrain.harness.clusters.survey.entry_points import find_entry_program
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.protocols.cluster import Cluster
from splitbrain.harness.core.protocols.entry_point import EntryPoint
from splitbrain.harness.core.protocols.target import Target


def locate_application(engine: Engine, application: Target, cluster: Cluster) -> EntryPoint:
    """Return where the load enters. Raise SetupError if the application or the database has stopped since the command found them."""
    containers = inspect_containers(engine, cluster.nodes)
    project = ApplicationMap(application, containers)
    database_nodes = [node.name for node in cluster.nodes if node.instance is not None]
    if not project.members or not database_nodes:
        missing = "its database" if project.members else "the application"
        raise SetupError(f"{application.name}: {missing} is no longer running", "nothing was written", "start it, and try again")
    clients = {node: find_entry_program(containers[node]) for node in project.list_clients(database_nodes)}
    port, layout = application.ports.get("client", 0), project.describe_layout(database_nodes)
    return EntryPoint(project.name, port, tuple(project.members), clients, len(database_nodes), layout=layout)
