"""What a restart trial concludes from the behaviour of its copy. The Engine is imitated, and time passes at once."""

import json
from types import SimpleNamespace

import pytest
from docker.errors import NotFound

from splitbrain.harness.clusters.docker.restart_trial import stand_in
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.protocols.copies import Copy
from splitbrain.harness.core.util import clock
from splitbrain.harness.run.preparation.restart_rounds import RestartRounds
from splitbrain.harness.run.preparation.survey import NodeRow, SystemReport
from tests.harness.running_projects import inspect_service, make_project

NODES = ("primary", "standby")


class InstantClock(clock.Clock):
    is_real, now = False, 0.0

    def monotonic(self):
        return self.now

    def sleep(self, seconds):
        self.now += seconds


class ImitatedCopy:
    """The Engine's API for one copy. `reactions` maps (call, service) to what follows from it."""

    def __init__(self, services):
        self.inspections = {f"copy_{service}": inspect_service(service, "copy") for service in services}
        self.calls, self.reactions, self.marked, self.closed, self.trouble = [], {}, set(), set(), ""

    def set_state(self, service, status, code=0):
        started = self.inspections[f"copy_{service}"]["State"]["StartedAt"] + (status == "running")
        state = {"Status": status, "Running": status == "running", "ExitCode": code, "StartedAt": started}
        self.inspections[f"copy_{service}"]["State"] = state

    def _call(self, call, name, status=""):
        service = name.removeprefix("copy_")
        self.calls.append((call, service))
        if status:
            self.set_state(service, status)
        self.reactions.get((call, service), lambda _: None)(self)

    def containers(self, **_):
        return [{"Id": name, "Labels": each["Config"]["Labels"]} for name, each in self.inspections.items()]

    def inspect_container(self, name):
        return self.inspections[name]

    def pause(self, name):
        self._call("pause", name)

    def unpause(self, name):
        self._call("unpause", name)

    def kill(self, name):
        self._call("kill", name, "exited")

    def stop(self, name, timeout):
        self._call("stop", name, "exited")

    def start(self, name):
        self._call("start", name, "running")

    def put_archive(self, name, folder, archive):
        self.marked.add(name)

    def get_archive(self, name, path):
        if name not in self.marked:
            raise NotFound(path)
        return [b""], {}


@pytest.fixture
def play(tmp_path, monkeypatch):
    """Return a function that plays a trial on a primary, a standby and an application, and returns its evidence and its copy."""

    def run(reactions=(), primary=(), needs_survivor=False, trouble="", **options):
        copy, project = ImitatedCopy([*NODES, "app"]), make_project(NODES, ["app"], **options)
        copy.reactions, copy.trouble = dict(reactions), trouble
        (tmp_path / "copy.json").write_text(json.dumps({"services": {"primary": dict(primary), "standby": {}}}))
        rows = [NodeRow(role, f"shop_{role}", role, data_folders=("/data",)) for role in NODES]

        def survey():
            return SystemReport("postgres", "PostgreSQL", rows, wrong=copy.trouble, needs_survivor=needs_survivor, settings={"db": {}})

        monkeypatch.setattr(stand_in, "quote_logs", lambda *_: [])
        monkeypatch.setattr(
            stand_in, "read_listening_ports", lambda _, names: {name: () if name in copy.closed else (80,) for name in names}
        )
        own = stand_in.StandIn(SimpleNamespace(api=copy), Copy("1", "copy", str(tmp_path / "copy.json")), project)
        with clock.use(InstantClock()):
            return RestartRounds(own, project, survey(), survey).play(), copy

    return run


@pytest.mark.costly_after(1)
@pytest.mark.parametrize("needs_survivor", [False, True])
def test_each_node_must_return_from_a_kill_and_from_a_stop(play, needs_survivor):
    evidence, copy = play(needs_survivor=needs_survivor)
    assert (evidence.against_restart, evidence.against_absence, evidence.settings) == ("", "", {"db": {}})
    assert set(copy.calls) == {(call, node) for call in ("pause", "unpause", "kill", "stop", "start") for node in NODES}
    before_first_start = copy.calls[: [call for call, _ in copy.calls].index("start")]
    assert [call for call, _ in before_first_start].count("kill") == (1 if needs_survivor else 2)


@pytest.mark.costly_after(1)
@pytest.mark.parametrize(
    "damage",
    [
        lambda copy: copy.set_state("standby", "exited", 1),
        lambda copy: copy.closed.add("shop_standby"),
        lambda copy: copy.marked.discard("copy_standby"),
        lambda copy: setattr(copy, "trouble", "shop_standby does not replicate"),
    ],
    ids=["exits", "loops", "erases its data", "does not rejoin"],
)
def test_a_node_that_does_not_return_whole_rules_out_restarts(play, damage):
    evidence, _ = play({("start", "standby"): damage})
    assert "shop_standby" in evidence.against_restart.split(", ")[-1] and not evidence.against_absence


@pytest.mark.costly_after(1)
@pytest.mark.parametrize("cause", [("pause", "primary"), ("kill", "primary"), ("stop", "standby"), ("start", "primary")])
@pytest.mark.parametrize(
    "damage",
    [
        lambda copy: copy.set_state("app", "exited", 1),
        lambda copy: copy.set_state("app", "running"),
        lambda copy: copy.closed.add("shop_app"),
    ],
    ids=["exits", "is started again", "stays broken"],
)
def test_an_application_that_does_not_outlast_an_outage_rules_out_partitions_too(play, cause, damage):
    evidence, copy = play({cause: damage})
    assert "shop_app" in evidence.against_restart and "shop_app" in evidence.against_absence
    assert ("start", "app") not in copy.calls


def test_an_exit_during_the_pause_is_not_blamed_on_a_kill(play):
    _, copy = play({("pause", "primary"): lambda copy: copy.set_state("app", "running")})
    assert {call for call, _ in copy.calls} == {"pause", "unpause"}


def test_a_node_that_exits_without_its_peer_rules_out_partitions_too(play):
    evidence, _ = play({("stop", "primary"): lambda copy: copy.set_state("standby", "exited", 1)})
    assert "shop_standby" in evidence.against_absence


@pytest.mark.costly
@pytest.mark.parametrize("options", [{"primary": {"post_start": [{"command": "tune"}]}}, {"dependents": {"shop_primary": ["shop_app"]}}])
def test_a_restart_that_skips_a_hook_or_includes_an_application_is_ruled_out(play, options):
    evidence, _ = play(**options)
    assert evidence.against_restart and not evidence.against_absence


def test_a_copy_that_is_unhealthy_from_its_start_shows_nothing(play):
    with pytest.raises(SetupError, match="no replica set"):
        play(trouble="there is no replica set")
