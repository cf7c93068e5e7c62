"""Recipes with conda-forge packages or a ready-made image, and the hooks that set a started system up."""

import subprocess
from contextlib import closing
from types import SimpleNamespace

import pytest

from splitbrain.harness.clusters.docker.engine import images
from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.install.recipes import local_programs, recipe_hash
from splitbrain.harness.core.decisions import readiness
from splitbrain.harness.core.errors import SetupError, UsageError
from splitbrain.harness.core.protocols.recipe import Recipe
from splitbrain.harness.core.protocols.target import Target
from splitbrain.targets.database import choose_recipe
from testkit.harness.docker_clusters import docker_unavailable_reason
from testkit.programs import needs_programs

CONSUL = Recipe(conda=("consul=1.7.3",), binaries=("consul",))
needs_docker = pytest.mark.skipif(bool(docker_unavailable_reason()), reason=docker_unavailable_reason() or "Docker")
needs_micromamba = needs_programs("micromamba")


@pytest.mark.parametrize(("offline", "message"), [(False, r"micromamba is not installed.*\n.*-o image="), (True, "--offline")])
def test_a_package_that_cannot_be_fetched_gets_one_sentence(monkeypatch, tmp_path, offline, message):
    monkeypatch.setenv("SPLITBRAIN_CACHE", str(tmp_path))
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(SetupError, match=message):
        local_programs(CONSUL, offline, print)
    assert not list(tmp_path.iterdir())


def test_making_a_file_executable_changes_the_hash(tmp_path):
    script = tmp_path / "start"
    script.write_text("#!/bin/sh")
    recipe = Recipe(files={"start": script})
    before = recipe_hash(recipe)
    script.chmod(0o744)
    assert recipe_hash(recipe) != before


def test_versions_and_images_have_their_own_hashes():
    recipes = [Recipe(), CONSUL, CONSUL._replace(conda=("consul=1.7.2",)), Recipe(image="a:1"), Recipe(image="a:2")]
    assert len(set(map(recipe_hash, recipes))) == len(recipes)


def test_the_option_image_replaces_the_recipe():
    assert choose_recipe({"image": ""}, CONSUL) == CONSUL
    assert choose_recipe({"image": "team/consul:1.20"}, CONSUL) == Recipe(image="team/consul:1.20")
    with pytest.raises(UsageError, match="not the name of a Docker image"):
        choose_recipe({"image": "consul\nRUN true"}, CONSUL)
    with pytest.raises(SetupError, match="only on Docker"):
        local_programs(Recipe(image="consul"), False, print)


def build_and_run(engine, recipe, script):
    target = SimpleNamespace(name="recipe-test", recipe=lambda: recipe)
    images.ensure_images(engine, target, False, print)
    command = ["docker", "run", "--rm", "--network=none", images.recipe_tag(target, recipe), "sh", "-ec", script]
    return subprocess.run(command, capture_output=True, text=True, check=True).stdout


@pytest.mark.docker
@pytest.mark.slow
@needs_docker
@needs_micromamba
def test_an_image_has_the_package_and_a_users_image_is_followed_when_it_changes():
    theirs = Recipe(image="recipe-test-theirs:1")
    tags = [images.recipe_tag(SimpleNamespace(name="recipe-test"), recipe) for recipe in (theirs, CONSUL)]
    with closing(Engine()) as engine:
        try:
            assert "v1.7.3" in build_and_run(engine, CONSUL, "consul version")
            for word in ("first", "second"):
                dockerfile = f"FROM {images.BASE}\nRUN echo {word} >/word\nUSER 1000\n"
                subprocess.run(["docker", "build", "-q", "-t", theirs.image, "-"], input=dockerfile, text=True, check=True)
                assert build_and_run(engine, theirs, f"touch {images.DATA}/file; id -u; cat /word") == f"1000\n{word}\n"
                tags += [engine.image_id(tags[0]), engine.image_id(theirs.image)]  # they lose their names in the next round
        finally:
            subprocess.run(["docker", "rmi", *tags, theirs.image], capture_output=True, check=False)


class Slow(Target):
    name = "slow"

    def set_up(self, site):
        if self.errors:
            raise self.errors.pop(0)


async def set_up_after(errors, tmp_path, monkeypatch, limit_s=30.0):
    monkeypatch.setattr(readiness, "RETRY_INTERVAL_S", 0.001)
    target = Slow({"ready_timeout": limit_s})
    target.errors = errors
    await readiness.retry_hook(target, "set_up", SimpleNamespace(nodes=[], apart={}), tmp_path)


async def test_a_blocking_hook_is_repeated_until_it_succeeds(tmp_path, monkeypatch):
    errors = [ConnectionRefusedError(), TimeoutError()]
    await set_up_after(errors, tmp_path, monkeypatch)
    assert not errors
    with pytest.raises(SetupError, match=r"slow's set_up did not succeed within 0\.3 s: no volume"):
        await set_up_after([OSError("no volume")] * 10_000, tmp_path, monkeypatch, 0.3)


@pytest.mark.parametrize("error", [UsageError("not allowed"), NameError("typo")])
async def test_a_refusal_or_a_bug_is_not_repeated(tmp_path, monkeypatch, error):
    with pytest.raises(type(error)):
        await set_up_after([error], tmp_path, monkeypatch)


@pytest.mark.parametrize("exited", [("n1", "n2"), ("n1",)])
async def test_a_hook_is_given_up_once_every_node_has_exited(tmp_path, monkeypatch, exited):
    async def status(node):
        return SimpleNamespace(running=node not in exited, exit_code=134 if node in exited else None)

    monkeypatch.setattr(readiness, "RETRY_INTERVAL_S", 0.001)
    (tmp_path / "logs" / "n1").mkdir(parents=True)
    (tmp_path / "logs" / "n1" / "service.log").write_text("00:00:01.000 bad setting\n")
    cluster = SimpleNamespace(nodes=[SimpleNamespace(name="n1"), SimpleNamespace(name="n2")], apart={}, status=status)
    target = Slow({"ready_timeout": 30.0})
    target.errors = [ConnectionRefusedError()] * 5
    if len(exited) == 1:
        await readiness.retry_hook(target, "set_up", cluster, tmp_path)
        return
    with pytest.raises(SetupError, match=r"n1 .*134.*n2.*bad setting") as raised:
        await readiness.retry_hook(target, "set_up", cluster, tmp_path)
    assert "ready_timeout" not in str(raised.value)
