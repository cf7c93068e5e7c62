"""Containers that exist only as facts, and the survey of them, whose requests go to servers on loopback."""

import secrets
import shlex

from splitbrain.harness.clusters.attached.facts import add_named_files
from splitbrain.harness.clusters.survey.client_site import ClientSite
from splitbrain.harness.clusters.survey.detection import select_instance_nodes
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.run.preparation.survey import _inspect_systems

RABBITMQ = "beam.smp -s rabbit boot"


def describe(process, command=(), files=None, image="", port=0, **env):
    """Return the facts about a container in which these files are mounted. It has a name of its own, and no connections."""
    files, name, argv = files or {}, f"db-{secrets.token_hex(3)}", tuple(shlex.split(process))
    container = Container(
        name=name,
        service=name,
        image=image,
        command=tuple(command) or argv,
        processes=(argv,),
        ports=(port,) if port else (),
        env=env,
        volumes=tuple(files),
        host_names=(name,),
        networks={"default": "127.0.0.1"},
    )
    return add_named_files(container, lambda path, limit: files[path] if path in files and len(files[path]) <= limit else None, "/data")


class LoopbackProject:
    """A project whose containers listen on this machine's loopback address."""

    left_out = ()

    def __init__(self, *containers):
        self.nodes = [Node(f"n{index + 1}", index, label=container.name) for index, container in enumerate(containers)]
        self.seen = {node.name: container for node, container in zip(self.nodes, containers, strict=True)}

    async def site(self, instances, ports, options):
        return ClientSite(select_instance_nodes(self.nodes, instances, self.seen), options, lambda node, port: ("127.0.0.1", port))


async def survey(*containers, **options):
    """Return the reports on the systems in these containers, as `look` makes them."""
    return (await _inspect_systems(LoopbackProject(*containers), options)).systems
