"""Shipped targets that run another build of their server on the local cluster, for versions that no recipe provides.

    splitbrain run bench/own_build.py:EtcdBuild -o program=etcd-3.5.16

The program is looked up on PATH.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import ClassVar

from splitbrain.harness.core.protocols.recipe import Recipe, Service
from splitbrain.harness.core.protocols.site import Node, Site
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.settings.options import Option
from splitbrain.targets.etcd import Etcd
from splitbrain.targets.nats import Nats
from splitbrain.targets.postgres import Postgres

PROGRAM_OPTION = {"program": Option("", "the server's name on PATH")}


class _SiteWithProgram:
    """A `Site` that resolves every program name to one given program."""

    def __init__(self, site: Site, program: str) -> None:
        self.site, self.path = site, site.program(program)

    def program(self, _name: str) -> str:
        return self.path

    def __getattr__(self, name: str) -> object:
        return getattr(self.site, name)


class _Build(Target):
    versions: ClassVar[Sequence[str]] = ()

    def recipe(self) -> Recipe:
        return Recipe(binaries=(self.opt["program"],))

    def service(self, node: Node, site: Site) -> Service:
        return super().service(node, _SiteWithProgram(site, self.opt["program"]))  # type: ignore[arg-type]


class EtcdBuild(_Build, Etcd):
    """The etcd target with any etcd binary."""

    options: ClassVar[Mapping[str, Option]] = {**Etcd.options, **PROGRAM_OPTION}


class NatsBuild(_Build, Nats):
    """The NATS target with any nats-server binary."""

    options: ClassVar[Mapping[str, Option]] = {**Nats.options, **PROGRAM_OPTION}


class PostgresBuild(_Build, Postgres):
    """The PostgreSQL target with any build. `program` is a link to the server, whose folder holds the other programs."""

    options: ClassVar[Mapping[str, Option]] = {**Postgres.options, **PROGRAM_OPTION}

    def service(self, node: Node, site: Site) -> Service:
        service, folder = super().service(node, site), Path(site.program(self.opt["program"])).resolve().parent
        return service._replace(argv=[word.replace("/usr/lib/postgresql/*/bin", str(folder)) for word in service.argv])
