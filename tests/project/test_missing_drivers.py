"""A plain installation has the usual drivers, and a missing one is named before anything is touched."""

import sys
import tomllib
from pathlib import Path
from types import SimpleNamespace

import pytest

from splitbrain.harness.apps.scenarios import attaching
from splitbrain.harness.cli.main import main
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.cluster import Attach
from splitbrain.harness.core.protocols.containers import Container


def test_only_large_drivers_need_an_extra():
    project = tomllib.loads((Path(__file__).parents[2] / "pyproject.toml").read_text())["project"]
    assert project["optional-dependencies"].keys() == {"dev", "opensearch", "s3", "specs"}


@pytest.mark.parametrize("attach", [Attach(compose="shop"), Attach(context="dev", namespace="shop")], ids=["compose", "pods"])
async def test_all_of_an_applications_drivers_are_named_before_the_relay_starts(attach, monkeypatch):
    containers = {name: Container(name=name, command=(name,), processes=((name,),)) for name in ("postgres", "redis-server")}
    application = SimpleNamespace(containers=containers, open=lambda allow: pytest.fail("the relay was started"))
    monkeypatch.setattr(attaching, "Engine", lambda: SimpleNamespace(close=lambda: None))
    monkeypatch.setattr(attaching, "ensure_images", lambda *_: pytest.fail("an image was built"))
    for kind in ("ContainerApplication", "PodApplication"):
        monkeypatch.setattr(attaching, kind, lambda *_: application)
    for driver in ("psycopg", "redis"):
        monkeypatch.setitem(sys.modules, driver, None)
    with pytest.raises(UsageError, match="psycopg and redis, which are not installed"):
        async with attaching.open_application(attach, "aaaaaa", [], False, print):
            pass


@pytest.mark.parametrize("command", ["run {name}", "search {name}", "run {url}", "look {url}", "heal {url}"])
@pytest.mark.parametrize(("name", "module"), [("postgres", "psycopg"), ("mysql", "pymysql"), ("redis", "redis.asyncio")])
def test_a_command_names_its_targets_driver_and_stores_nothing(command, name, module, monkeypatch, tmp_path, capsys):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setitem(sys.modules, module, None)
    assert main(command.format(name=name, url=f"{name}://app@127.0.0.1:1/0").split()) == 254
    assert "which is not installed" in capsys.readouterr().err and not list(tmp_path.iterdir())
