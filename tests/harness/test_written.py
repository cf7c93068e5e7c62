"""Tests the data that a run writes into an attached system: recorded beforehand, and removed at the end or by `heal`. No Engine."""

import contextlib
import json
from types import SimpleNamespace

from docker.errors import NotFound

from splitbrain.harness.clusters.docker import leftover_data, written
from splitbrain.harness.clusters.docker.leftover_data import remove_later
from splitbrain.harness.errors import Definite
from splitbrain.harness.options import Option
from splitbrain.harness.setup import make_target
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.systems.facts import Container
from splitbrain.harness.target import Node, Target
from splitbrain.harness.target_loading import target_class
from splitbrain.targets.redis import Redis


def test_the_note_names_a_class_that_is_found_again():
    (noted,) = written.note(make_target(Plan(target="redis")), "ab12cd", keep=False).values()
    assert json.loads(noted)["prefix"] == "ab12cd-" and target_class(json.loads(noted)["target"]) is Redis
    assert written.note(make_target(Plan(target="redis")), "ab12cd", keep=True) == {}
    assert written.note(make_target(Plan(target="quorum_store")), "ab12cd", keep=False) == {}


def test_it_says_where_the_data_is_and_no_secret(monkeypatch):
    monkeypatch.setenv("PW", "s3cret")
    options = {"database": "stock", "password": "env:PW", "tls": True}
    (noted,) = written.note(make_target(Plan(target="postgres", target_options=options)), "ab12cd", keep=False).values()
    assert json.loads(noted)["options"] == {"database": "stock", "tls": True, "password": "env:PW"}


def test_of_a_users_file_it_names_the_file(tmp_path):
    file = tmp_path / "mydb.py"
    file.write_text(
        "import splitbrain as sb\nclass Db(sb.Target):\n    name = 'db'\n    async def tidy(self, site, prefix):\n        return 0\n"
    )
    (noted,) = written.note(make_target(Plan(target=str(file))), "ab12cd", keep=False).values()
    assert json.loads(noted)["target"] == f"{file}:Db" and target_class(f"{file}:Db").name == "db"


class Slow(Target):
    """A target whose primary is still starting."""

    name = "slow"
    tries = 0

    async def tidy(self, site, prefix):
        self.tries += 1
        if self.tries < 3:
            raise Definite("LOADING")
        return len(prefix)


async def test_removal_waits_for_a_node_that_comes_back_and_says_what_it_could_not(monkeypatch):
    monkeypatch.setattr(written, "AGAIN_S", 0.01)
    site = SimpleNamespace(nodes=[])
    assert await written.remove(Slow({}), site, "ab") == (3, "")
    monkeypatch.setattr(written, "LIMIT_S", -1.0)
    removed, left = await written.remove(Slow({}), site, "ab")
    assert removed == 0 and "ab-" in left and "LOADING" in left


class Shelf(Target):
    """A user's target that detects no containers."""

    name, ports, options = "shelf", {"client": 5000}, {"room": Option("hall", "where")}

    async def tidy(self, site, prefix):
        return [node.name for node in site.nodes], self.opt["room"], prefix


async def test_after_a_kill_data_is_removed_where_the_run_wrote_it(monkeypatch):
    seen = {"n1": Container(name="web", ports=(80,)), "n2": Container(name="db", ports=(5000, 9000))}

    @contextlib.asynccontextmanager
    async def project(attach):
        async def site(instances, ports, options):
            return SimpleNamespace(nodes=[Node(name, 0) for name in instances])

        yield SimpleNamespace(seen=seen, site=site)

    monkeypatch.setattr(leftover_data, "project", project)
    monkeypatch.setattr(leftover_data, "target_class", lambda name: Shelf)
    noted = {"target": "Shelf", "options": {"room": "cellar"}}
    assert await leftover_data._remove_later("ab", noted, ["web", "db"]) == ((["n2"], "cellar", "ab-"), "")
    del seen["n2"]
    assert await leftover_data._remove_later("ab", noted, ["web"]) == (
        0,
        "what it wrote (ab-…) was not removed: nothing of shelf runs in web",
    )


def engine(*volumes, there=()):
    def inspect(name):
        if name not in there:
            raise NotFound(name)
        return {"Id": name}

    return SimpleNamespace(api=SimpleNamespace(volumes=lambda filters: {"Volumes": list(volumes)}, inspect_container=inspect))


def test_heal_asks_nobody_where_nothing_was_written_or_nothing_is_left():
    volume = {"Labels": {written.WROTE: json.dumps({"target": "nobody:Nothing", "prefix": "ab-"})}}
    assert remove_later(engine(there=["db"]), "ab", ["db"]) == ([], [])
    assert remove_later(engine(volume), "ab", ["db"]) == ([], [])


def test_heal_says_how_to_forget_what_it_cannot_remove():
    volume = {"Name": "splitbrain-ab-record", "Labels": {written.WROTE: json.dumps({"target": "./gone.py", "prefix": "ab-"})}}
    removed, (left,) = remove_later(engine(volume, there=["db"]), "ab", ["db"])
    assert not removed and "gone.py" in left and left.endswith("docker volume rm splitbrain-ab-record")
