"""Starts SeaweedFS: n1 runs the master and the volume server, n2 the filer, and all further nodes are S3 gateways.

There is one filer, because several with their embedded stores are only eventually consistent. `weed server` is not used, because it binds
sockets with fixed names in /tmp, which nodes of the local cluster would share with other runs.
"""

from __future__ import annotations

import shlex

from splitbrain.harness.core.protocols.recipe import Recipe, Service
from splitbrain.harness.core.protocols.site import Node, Site
from splitbrain.harness.core.settings.urls import Server
from splitbrain.targets.s3.connection import PORT

ROLES = ("storage", "filer", "gateway")
HTTP_PORTS = {"client": PORT, "master": 9333, "volume": 8080, "filer": 8888}
PORTS = HTTP_PORTS | {f"{name}-grpc": port + 10000 for name, port in HTTP_PORTS.items()}
RECIPES = {version: Recipe(conda=(f"seaweedfs={version}",), binaries=("weed",)) for version in ("4.09", "4.18")}


def build_service(node: Node, site: Site, user: str, password: str) -> Service:
    """Return the command of the node's server. A gateway accepts these keys."""
    master, filer = (Server(site.address(site.nodes[index]), PORTS[name]).label for index, name in enumerate(("master", "filer")))
    data, advertise = site.data(node), f"-ip={site.address(node)}"
    socket = f"-localSocket=@splitbrain-{site.run_id}-{site.listen(node)}"  # abstract, so it leaves no file

    def weed(*arguments: str) -> list[str]:
        return [site.program("weed"), "-logtostderr=true", *arguments, f"-ip.bind={site.listen(node)}"]

    if node.role == "filer":
        command = weed("filer", advertise, f"-master={master}", f"-defaultStoreDir={data}", socket)
        return Service(command, {"WEED_LEVELDB2_DIR": f"{data}/filerldb2"})  # the official image's filer.toml names another folder
    if node.role == "gateway":
        return Service(weed("s3", f"-filer={filer}", socket), {"AWS_ACCESS_KEY_ID": user, "AWS_SECRET_ACCESS_KEY": password})
    volume = weed("volume", advertise, f"-dir={data}", f"-mserver={master}", "-max=500", "-preStopSeconds=0", "-minFreeSpace=0")
    command = weed("master", advertise, f"-mdir={data}", "-peers=none", "-volumeSizeLimitMB=64", "-telemetry=false")
    return Service(["/bin/sh", "-c", f"{shlex.join(volume)} & exec {shlex.join(command)}"])
