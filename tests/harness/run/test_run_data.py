"""Tests the data that a run writes into an attached system: recorded beforehand, and removed at the end or by `heal`. No Engine."""

import contextlib
import json
from types import SimpleNamespace

from docker.errors import NotFound

from splitbrain.harness.clusters.attached import run_data
from splitbrain.harness.clusters.docker.cleanup import leftover_data
from splitbrain.harness.clusters.docker.cleanup.leftover_data import remove_leftover_data
from splitbrain.harness.core.decisions.target_loading import load_target_class
from splitbrain.harness.core.errors import Definite
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.settings.options import Option
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.resolve import make_target
from splitbrain.targets.redis import Redis


def test_label_names_a_loadable_target_class():
    (noted,) = run_data.cleanup_label(make_target(Plan(target="redis")), "ab12cd", keep=False).values()
    assert json.loads(noted)["prefix"] == "ab12cd-" and load_target_class(json.loads(noted)["target"]) is Redis
    assert run_data.cleanup_label(make_target(Plan(target="redis")), "ab12cd", keep=True) == {}
    assert run_data.cleanup_label(make_target(Plan(target="quorum_store")), "ab12cd", keep=False) == {}


def test_label_has_the_options_but_no_secret(monkeypatch):
    monkeypatch.setenv("PW", "s3cret")
    options = {"database": "stock", "password": "env:PW", "tls": True}
    (noted,) = run_data.cleanup_label(make_target(Plan(target="postgres", target_options=options)), "ab12cd", keep=False).values()
    assert json.loads(noted)["options"] == {"database": "stock", "tls": True, "password": "env:PW"}


def test_label_names_the_file_of_a_users_target(tmp_path):
    file = tmp_path / "mydb.py"
    file.write_text(
        "import splitbrain as sb\nclass Db(sb.Target):\n    name = 'db'\n    async def tidy(self, site, prefix):\n        return 0\n"
    )
    (noted,) = run_data.cleanup_label(make_target(Plan(target=str(file))), "ab12cd", keep=False).values()
    assert json.loads(noted)["target"] == f"{file}:Db" and load_target_class(f"{file}:Db").name == "db"


class Slow(Target):
    """A target whose primary is still starting."""

    name = "slow"
    tries = 0

    async def tidy(self, site, prefix):
        self.tries += 1
        if self.tries < 3:
            raise Definite("LOADING")
        return len(prefix)


async def test_removal_retries_and_reports_what_is_left(monkeypatch):
    monkeypatch.setattr(run_data, "RETRY_INTERVAL_S", 0.01)
    site = SimpleNamespace(nodes=[])
    assert await run_data.remove_run_data(Slow({}), site, "ab") == (3, "")
    monkeypatch.setattr(run_data, "REMOVE_TIMEOUT_S", -1.0)
    removed, left = await run_data.remove_run_data(Slow({}), site, "ab")
    assert removed == 0 and "ab-" in left and "LOADING" in left


class Shelf(Target):
    """A user's target that detects no containers."""

    name, ports, options = "shelf", {"client": 5000}, {"room": Option("hall", "where")}
    tidied = ()

    async def tidy(self, site, prefix):
        Shelf.tidied = [([node.name for node in site.nodes], self.opt["room"], prefix)]
        return 2


async def test_after_a_kill_data_is_removed_where_the_run_wrote_it(monkeypatch):
    seen = {"n1": Container(name="web", ports=(80,)), "n2": Container(name="db", ports=(5000, 9000))}

    @contextlib.asynccontextmanager
    async def project(attach):
        async def site(instances, ports, options):
            return SimpleNamespace(nodes=[Node(name, 0) for name in instances])

        yield SimpleNamespace(seen=seen, site=site)

    monkeypatch.setattr(leftover_data, "open_project", project)
    monkeypatch.setattr(run_data, "load_target_class", lambda name: Shelf)
    volume = {"Name": "record", "Labels": {run_data.WROTE_LABEL: json.dumps({"target": "Shelf", "options": {"room": "cellar"}})}}
    docker = engine(volume, there=["web", "db"])
    assert remove_leftover_data(docker, "ab", ["web", "db"]) == (["removed 2 objects that run ab had written"], [])
    assert Shelf.tidied == [(["n2"], "cellar", "ab-")]
    del seen["n2"]
    assert remove_leftover_data(docker, "ab", ["web"]) == (
        [],
        ["its data (ab-…) was not removed: shelf is not running in web; to leave the data and forget this run: docker volume rm record"],
    )


def engine(*volumes, there=()):
    def inspect(name):
        if name not in there:
            raise NotFound(name)
        return {"Id": name}

    return SimpleNamespace(api=SimpleNamespace(volumes=lambda filters: {"Volumes": list(volumes)}, inspect_container=inspect))


def test_heal_does_nothing_without_data_or_containers():
    volume = {"Labels": {run_data.WROTE_LABEL: json.dumps({"target": "nobody:Nothing", "prefix": "ab-"})}}
    assert remove_leftover_data(engine(there=["db"]), "ab", ["db"]) == ([], [])
    assert remove_leftover_data(engine(volume), "ab", ["db"]) == ([], [])


def test_heal_explains_how_to_forget_data_it_cannot_remove():
    volume = {"Name": "splitbrain-ab-record", "Labels": {run_data.WROTE_LABEL: json.dumps({"target": "./gone.py", "prefix": "ab-"})}}
    removed, (left,) = remove_leftover_data(engine(volume, there=["db"]), "ab", ["db"])
    assert not removed and "gone.py" in left and left.endswith("docker volume rm splitbrain-ab-record")
