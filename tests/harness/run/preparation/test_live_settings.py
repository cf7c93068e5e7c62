"""A running original is only asked. It is compared with its copy, or else the verdict says that it was not."""

import contextlib
from types import SimpleNamespace

import pytest

from splitbrain.harness.clusters.docker.copies.project.blueprint import Blueprint
from splitbrain.harness.clusters.docker.copies.settings import settings_files
from splitbrain.harness.clusters.docker.copies.settings.running_original import RunningOriginal
from splitbrain.harness.clusters.docker.engine.helper import HelperResult
from splitbrain.harness.clusters.docker.engine.labels import ONEOFF
from splitbrain.harness.clusters.survey import logins
from splitbrain.harness.clusters.survey.client_site import ClientSite
from splitbrain.harness.clusters.survey.detection import select_instance_nodes
from splitbrain.harness.core.errors import Definite, SetupError
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.core.protocols.copies import Copy
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.secrets.masking import mask
from splitbrain.harness.core.util import clock
from splitbrain.harness.run.preparation import live_settings
from splitbrain.harness.run.preparation.stored_settings import list_kinds
from splitbrain.harness.store.plan import Plan
from splitbrain.targets.mariadb.original_settings import select_decisive
from splitbrain.targets.mongodb import original_settings as mongodb_settings
from splitbrain.targets.mongodb.connection import UNAUTHORIZED, Refused
from splitbrain.targets.redis import topology

COMMAND = ("redis-server", "--requirepass", "old-password")
INFO = "redis_version:7.0.15\nrole:master\nconnected_slaves:0\ncluster_enabled:0\nloading:0\nmaxmemory:0\nmaxmemory_policy:noeviction"


class FakeRedis:
    """A server that notes what it is sent."""

    def __init__(self):
        self.config, self.password, self.is_reachable = {"appendfsync": "always", "port": "6379"}, "old-password", True
        self.logins, self.commands = 0, set()

    async def open(self, password):
        self.logins += 1
        if password != self.password:
            raise Definite("not sent: AuthenticationError: WRONGPASS invalid username-password pair")
        return self

    async def ask(self, *words):
        self.commands.add(words[:2] if words[0] == "CONFIG" else words[:1])
        if words[0] == "INFO":
            return INFO
        if self.config is None:
            raise Definite("ERR unknown command")
        return [word for pair in self.config.items() for word in pair]

    async def close(self):
        pass


@pytest.fixture
def servers(monkeypatch):
    """The Redis of an original and that of its copy."""
    servers = SimpleNamespace(original=FakeRedis(), copy=FakeRedis())

    @contextlib.asynccontextmanager
    async def open_project(attach):
        name = "copy" if attach.copy else "original"
        if not getattr(servers, name).is_reachable:
            raise SetupError("nothing is running")
        seen = {"n1": Container(name=name, service="db", command=COMMAND, processes=(COMMAND,), ports=(6379,))}

        async def site(instances, _, options):
            return ClientSite(select_instance_nodes([Node("n1", 0, label=name)], instances, seen), options, lambda _, port: (name, port))

        yield SimpleNamespace(seen=seen, site=site)

    def connect(address, options, *_):
        server = getattr(servers, address[0])
        return SimpleNamespace(open=lambda: server.open(options["password"]), ask=server.ask, close=server.close)

    monkeypatch.setattr(topology, "RedisConnection", connect)
    monkeypatch.setattr(logins, "_rejections", {})
    monkeypatch.setattr(logins, "_accepted", set())
    monkeypatch.setattr(live_settings, "open_project", open_project)
    monkeypatch.setattr(live_settings, "await_servers", lambda *_: None)
    monkeypatch.setattr(live_settings, "find_running_original", lambda _: RunningOriginal(("original",), frozenset()))
    return servers


def compare(service=()):
    return live_settings.compare_live_settings(Plan("", "docker", service=list(service)), Copy("1", "sb-1", "compose.json"), lambda _: None)


@pytest.mark.promise(name="original-only-read")
def test_an_original_from_the_same_file_is_only_asked_and_raises_no_doubt(servers):
    servers.original.config["port"] = "7000"
    copy = compare()
    assert (copy.missing_settings, copy.notes) == ((), ())
    assert servers.original.commands == {("INFO",), ("CONFIG", "GET")}


@pytest.mark.parametrize("selection", [(), ["db"], ["DB"], ["web", "db.1"]])
def test_a_setting_made_at_run_time_is_missing(servers, selection):
    servers.original.config["appendfsync"] = "no"
    assert [each.hint for each in compare(selection).missing_settings] == ["add `--appendfsync no` to the command of db"]


@pytest.mark.parametrize("side", ["original", "copy"])
@pytest.mark.parametrize(("attribute", "value"), [("password", "new-password"), ("config", None), ("is_reachable", False)])
def test_settings_that_are_not_told_are_noted_as_not_compared(servers, side, attribute, value):
    setattr(getattr(servers, side), attribute, value)
    copy = compare()
    assert not copy.missing_settings
    assert ["not compared" in note for note in copy.notes] == [True]


def test_a_service_that_is_not_tested_needs_no_note(servers):
    servers.original.password = "new-password"
    assert not compare(service=["other"]).notes


@pytest.mark.promise(name="original-only-read")
def test_a_refused_password_is_not_sent_again_for_a_later_copy(servers):
    servers.original.password = "new-password"
    assert compare().notes and compare().notes
    assert servers.original.logins == 1


@pytest.mark.promise(name="original-only-read")
@pytest.mark.promise(name="masked")
def test_volumes_are_mounted_read_only_and_their_secrets_are_masked(monkeypatch):
    command = "sshpass -p q8Zr4vLx2Tn scp %p backup:wal"
    answer = f'[[[".", {{"postgresql.conf": "archive_command = \'{command}\'\\napp.jwt_secret = \'blue-horse\'"}}, 0, ""]]]'
    hosts = []
    monkeypatch.setattr(settings_files, "run_once", lambda _, __, ___, host: hosts.append(host) or HelperResult(0, answer, ""))
    service = {"volumes": [{"type": "volume", "source": "data", "target": "/d"}]}
    model = {"name": "shop", "services": {"db": service}, "volumes": {"data": {"name": "shop_data"}}}
    stranger = {"Labels": {ONEOFF: "False"}}
    api = SimpleNamespace(volumes=lambda: {"Volumes": [{"Name": "shop_data", "Driver": "local"}]}, containers=lambda **_: [stranger])
    settings_files.read_original_folders(SimpleNamespace(api=api), model, Blueprint("1", model, original_projects=("shop",)), list_kinds())
    ((mount,),) = [host["mounts"] for host in hosts]
    assert mount["ReadOnly"] and mount["VolumeOptions"]["NoCopy"] and hosts[0]["log_config"] == {"type": "none"}
    logged = mask(f"The failed archive command was: {command}; blue-horse")
    assert "q8Zr4vLx2Tn" not in logged and "blue-horse" not in logged and "sshpass" in logged


def test_a_mysql_plugin_that_is_switched_off_equals_none():
    plain = {"version": "8.4.0", "sync_binlog": "1"}
    installed = plain | {"rpl_semi_sync_source_enabled": "OFF", "rpl_semi_sync_source_timeout": "10000"}
    assert select_decisive(installed) == select_decisive(plain)
    enabled = select_decisive(installed | {"rpl_semi_sync_source_enabled": "ON"})
    assert "rpl_semi_sync_source_timeout" in enabled and "--plugin-load-add=" in enabled["rpl_semi_sync_source_enabled"].remedy


def test_a_mongodb_that_hides_its_default_concerns_does_not_pass_for_one_without_any(monkeypatch):
    async def ask(_, command):
        if "isMaster" in command:
            return {}
        raise Refused(UNAUTHORIZED, "not authorized")

    server = SimpleNamespace(role="primary", broken=False, ask=ask)
    monkeypatch.setattr(mongodb_settings.topology, "connect", lambda _: contextlib.nullcontext(server))
    with pytest.raises(Refused):
        clock.run(mongodb_settings.read_live_settings(SimpleNamespace(node=Node("n1", 0))))
