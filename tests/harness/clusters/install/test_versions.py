"""Tests where each version's programs and files are, and that a version that was not prepared is not offered."""

import pytest

from splitbrain.harness.clusters.install.node_versions import version_mechanisms
from splitbrain.harness.clusters.local.cluster import LocalCluster
from splitbrain.harness.clusters.ssh.bundles import Bundles
from splitbrain.harness.core.protocols.cluster import ClusterSpec
from splitbrain.harness.core.protocols.recipe import Recipe, Service, Wheel
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.protocols.target import Target


class Db(Target):
    """A target with a different file in each version. The third needs a wheel that was never fetched."""

    name = "db"
    versions = ("1", "2", "3")
    folder = None

    def recipe(self):
        wheels = (Wheel("no-such-wheel==3", {"db": "db"}),) if self.opt["version"] == "3" else ()
        return Recipe(python=True, files={"db.py": self.folder / self.opt["version"]}, wheels=wheels, binaries=("python3",))

    def service(self, node, site):
        return Service([site.program("python3"), site.file("db.py")])


@pytest.fixture
def db(tmp_path, monkeypatch):
    monkeypatch.setenv("SPLITBRAIN_CACHE", str(tmp_path / "cache"))
    monkeypatch.setattr(Db, "folder", tmp_path)
    for version in Db.versions:
        (tmp_path / version).write_text(version)
    return Db({"version": "1"})


def test_each_version_has_its_own_folder_and_uses_the_hosts_python(db):
    kits = Bundles("/run", print)
    first, second = kits.of(db), kits.of(db.at("2"))
    assert first.file("db.py") == "/run/files/db.py" and first.program("python3") == "python3"
    assert second.folder.startswith("/run/") and second.file("db.py") == f"{second.folder}/files/db.py"
    assert second.files["db.py"].read_text() == "2"
    assert kits.of(db.at("2").at("1")) is first  # back again


def test_only_prepared_versions_are_offered(db):
    kits = Bundles("/run", print)
    kits.of(db)
    assert not kits.is_prepared(db.at("3")) and kits.is_prepared(db.at("2"))
    version, membership = version_mechanisms(db, False, "another program", kits.is_prepared)
    assert version.works and "does not define how members join" in membership.why
    db.versions = ("1", "3")
    assert version_mechanisms(db, False, "another program", kits.is_prepared)[0].why == "version 3 is not prepared"


async def test_a_local_node_starts_with_the_files_of_its_own_version(db, tmp_path):
    nodes = [Node("n1", 0), Node("n2", 1)]
    cluster = LocalCluster(ClusterSpec(db, {}, nodes, "versions", tmp_path, tmp_path, lambda *_: None, print))
    cluster.programs = {"python3": "python"}
    await cluster.become("n1", db.at("2"))
    assert [cluster._service(node).argv[1] for node in nodes] == [str(tmp_path / "2"), str(tmp_path / "1")]
