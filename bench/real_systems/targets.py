"""The targets of versions.toml: built-in ones with further versions, and Tarantool. They must also load at the commit that is compared."""

import runpy
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Any, ClassVar

import splitbrain as sb
from splitbrain.harness.clusters.install.recipes import python_packages
from splitbrain.targets import etcd, mongodb, nats, redis

HERE = Path(__file__).resolve().parent
EXAMPLE = runpy.run_path(str(HERE.parents[1] / "examples" / "raft_library" / "target.py"))
OLD_DRIVER = sb.Recipe(packages=("pymongo==4.13.2",))


class EtcdVersion(etcd.Etcd):
    """etcd, also in conda-forge's versions."""

    options: ClassVar = {**etcd.Etcd.options, "version": sb.Option("3.4.7", "the server's version")}

    def recipe(self) -> sb.Recipe:
        version = self.opt["version"]
        return etcd.RECIPES.get(version) or sb.Recipe(conda=(f"etcd={version}",), binaries=("etcd",))


class NatsVersion(nats.Nats):
    """NATS, in any version on PyPI. It gets power cuts only if it syncs, since a documented loss is no bug and would hide one."""

    options: ClassVar = {**nats.Nats.options, "version": sb.Option("2.10.25", "the server's version")}

    def recipe(self) -> sb.Recipe:
        version = self.opt["version"]
        return nats.start.RECIPES.get(version) or nats.start._wheel_recipe(version)

    def unpromised(self) -> dict[str, str]:
        power = {} if self.opt["sync"] == "always" else {"disk:power": "NATS does not sync each write"}
        return {**super().unpromised(), **power}


class RedisVersion(redis.Redis):
    """Redis, in conda-forge's versions."""

    options: ClassVar = {**redis.Redis.options, "version": sb.Option("7.0.0", "the server's version")}

    def recipe(self) -> sb.Recipe:
        return sb.Recipe(conda=(f"redis-server={self.opt['version']}",), binaries=("redis-server", "redis-cli"))


class OldMongoDB(mongodb.Mongodb):
    """MongoDB, with a PyMongo that supports 4.2."""

    def __init__(self, options: Mapping[str, Any]) -> None:
        sys.path.insert(0, python_packages(OLD_DRIVER, False, print)["PYTHONPATH"])
        super().__init__(options)


class PrimaryClient(EXAMPLE["Client"]):
    """A client of the first node, whichever node it is given."""

    def __init__(self, access: sb.Access) -> None:
        super().__init__(access._replace(node=access.site.nodes[0]))


class Tarantool(sb.Target):
    """A synchronous space. The first node is always the primary, and serves all clients."""

    name, workloads, ports = "tarantool", ["register"], {"client": EXAMPLE["PORT"], "peer": EXAMPLE["PEERS"]}
    title = "registers in a synchronous space of Tarantool"

    def client_class(self) -> type[PrimaryClient]:
        return PrimaryClient

    async def ready(self, access: sb.Access) -> None:
        await EXAMPLE["once"](access, "read", "ready")

    async def primaries(self, site: sb.Site) -> list[str]:
        return [site.nodes[0].name]

    def recipe(self) -> sb.Recipe:
        return sb.Recipe(apt=("tarantool=2.6.0*",), binaries=("tarantool",), files={"node.lua": HERE / "tarantool.lua"})

    def service(self, node: sb.Node, site: sb.Site) -> sb.Service:
        quorum = len(site.nodes) // 2 + 1
        primary = [site.address(site.nodes[0])] if node.index else []
        arguments = [site.data(node), site.listen(node), *self.ports.values(), quorum, *primary]
        return sb.Service([site.program("tarantool"), site.file("node.lua"), *map(str, arguments)])
