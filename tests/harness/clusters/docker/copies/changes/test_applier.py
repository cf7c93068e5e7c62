"""What the applier reports for each outcome of an override's steps and `up`. The Engine and Compose are imitated."""

import asyncio
import json
from types import SimpleNamespace
from unittest.mock import AsyncMock, MagicMock

import pytest

from splitbrain.harness.clusters.docker.copies.changes import applier, change_steps
from splitbrain.harness.clusters.docker.copies.start import waiting
from splitbrain.harness.clusters.docker.engine.anonymous_volumes import OWNS
from splitbrain.harness.clusters.docker.engine.labels import NUMBER, SERVICE
from splitbrain.harness.core.protocols.cluster import Completed
from splitbrain.harness.core.protocols.copies import Copy, PendingChange
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.verdicts.fix_steps import KEEP_CREATED, LOCK_KEY, Step
from splitbrain.targets.redis.server_programs import REDIS_PASSWORD
from testkit.harness.stored_events import collect_by_tag

SUCCESS = Completed(0, "", "")
REASON = "the files are those of another version"
PASSWORD = "walnut-4-lantern"


def make_container(service, generation, volume="", exit_code=0):
    state = {"Status": "exited" if exit_code else "running", "Running": not exit_code, "ExitCode": exit_code, "StartedAt": generation}
    return {
        "Id": f"{service}-{generation}",
        "Name": f"/{service}",
        "Config": {"Labels": {SERVICE: service, NUMBER: "1"}},
        "State": state | {"Health": {"Status": "healthy"}},
        "RestartCount": 0,
        "Mounts": [{"Type": "volume", "Name": volume, "Destination": "/data"}] if volume else [],
    }


def make_exec(service="db", variables=()):
    return Step("exec", "Convert", (service,), ("convert",), variables)


class Rehearsal:
    """A copy with the tested `db`, whose /data is in a volume that the original lacks, and `web`. The override changes `db`."""

    def __init__(self, folder):
        self.folder, self.engine = folder, MagicMock()
        self.containers = {"db": make_container("db", "old", "added"), "web": make_container("web", "old")}
        self.after_up, self.up_result = {"db": make_container("db", "new")}, SUCCESS
        self.answer_step = lambda variables: SUCCESS
        self.ups, self.events, self.left_down = [], {}, []

    def list_containers(self, **_):
        return [{"Id": container["Id"], "State": container["State"]["Status"]} for container in self.containers.values()]

    def inspect_container(self, container_id):
        return next(container for container in self.containers.values() if container["Id"] == container_id)

    def up(self, engine, compose, copy, say, cancel, options):
        self.ups.append((json.loads((self.folder / "compose.json").read_text())["x-form"], list(options)))
        self.containers = self.containers | self.after_up
        return self.up_result

    def execute(self, engine, container, arguments, variables, *_):
        return self.answer_step(variables) if arguments[0] == "convert" else SUCCESS

    def play(self, *steps, locked_file=""):
        """Return the last event of each kind."""
        for name in ("compose", "changed"):
            (self.folder / f"{name}.json").write_text(json.dumps({"x-form": name, "services": {"db": {}, "web": {}}}))
        change = PendingChange("change.yaml", str(self.folder / "changed.json"), ("db",), steps, locked_file)
        disks = {"added": {"db": {"/data": ["/data"]}}, "backings": {"db": {"/data": "layer"}}}
        copy = Copy("abc123", "sb-abc123", str(self.folder / "compose.json"), disks=disks, change=change)
        engine = self.engine
        engine.api.containers, engine.api.inspect_container = self.list_containers, self.inspect_container
        cluster = MagicMock(nodes=[Node("n1", 0, "db", "db")], apart={}, is_hurried=False)
        cluster.spec.emit, cluster.spec.attach.source.set_up = collect_by_tag(self.events), ""
        subject = applier.CopyApplier(engine, copy, cluster, MagicMock(), AsyncMock(), MagicMock(), self.left_down.append)

        async def apply():
            await subject.begin("f1")
            _, finish = cluster.plane.owe.call_args.args
            await finish()

        asyncio.run(apply())
        return self.events


@pytest.fixture
def rehearsal(tmp_path, monkeypatch):
    imitated = Rehearsal(tmp_path)
    monkeypatch.setattr(change_steps, "start_services", imitated.up)
    monkeypatch.setattr(change_steps, "exec_in_container", imitated.execute)
    monkeypatch.setattr(change_steps, "Compose", lambda: SimpleNamespace(run=lambda *_: SUCCESS))
    monkeypatch.setattr(applier, "inspect_containers", lambda *_, **__: {"n1": SimpleNamespace(data_folders=["/data"])})
    monkeypatch.setattr(applier, "register_copy_secrets", lambda *_: None)
    monkeypatch.setattr(applier, "has_default_timeout", lambda _: True)
    monkeypatch.setattr(waiting, "list_processes", lambda *_: [])
    monkeypatch.setattr(waiting, "quote_logs", lambda *_: [REASON])
    monkeypatch.setattr(waiting, "POLL_INTERVAL_S", 0)
    return imitated


def test_up_gets_the_changed_file_and_the_data_outside_volumes_is_gone(rehearsal):
    events = rehearsal.play()
    assert rehearsal.ups == [("changed", [])]
    assert events == {"change-applied": {"file": "change.yaml", "recreated": ["db"], "emptied": {"db": "/data was in no volume"}}}


def test_there_is_no_verdict_if_compose_hands_on_a_volume_that_only_the_copy_has(rehearsal):
    rehearsal.after_up = {"db": make_container("db", "new", "added")}  # as if the new image had VOLUME /data
    assert "/data in db" in rehearsal.play()["change-doubt"]["says"]


def test_an_anonymous_volume_that_up_leaves_behind_is_removed_with_the_copy(rehearsal):
    rehearsal.containers["web"] = make_container("web", "old", "a" * 64)
    rehearsal.after_up |= {"web": make_container("web", "new")}
    rehearsal.play()
    assert [call.kwargs["labels"][OWNS] for call in rehearsal.engine.api.create_volume.call_args_list] == ["a" * 64]


def test_a_container_that_stays_may_keep_such_a_volume(rehearsal):
    rehearsal.after_up = {"web": make_container("web", "new")}
    assert list(rehearsal.play()) == ["change-applied"]


@pytest.mark.parametrize(("service", "left_down"), [("db", ["n1"]), ("web", []), ("added", [])])
def test_a_service_that_exits_is_quoted_and_no_heal_starts_it(rehearsal, service, left_down):
    rehearsal.after_up |= {service: make_container(service, "new", exit_code=1)}
    events = rehearsal.play()
    assert (events["change-applied"]["down"], rehearsal.left_down) == ([service], left_down)
    assert REASON in events["not-recovered"]["says"]


def test_a_service_that_was_broken_before_is_not_held_against_the_change(rehearsal):
    rehearsal.containers["web"] = make_container("web", "old", exit_code=1)
    assert list(rehearsal.play()) == ["change-applied"]


def test_a_failure_of_compose_itself_is_only_a_doubt(rehearsal):
    rehearsal.after_up, rehearsal.up_result = {}, Completed(1, "", "no address pool is left")
    events = rehearsal.play()
    assert "address pool" in events["change-doubt"]["says"]
    assert "failed_step" not in events["change-applied"]


def test_nothing_follows_a_failed_step(rehearsal):
    rehearsal.answer_step = MagicMock(side_effect=[Completed(1, "", REASON), SUCCESS])
    events = rehearsal.play(make_exec())
    assert (rehearsal.ups, list(events)) == ([], ["change-applied"])
    assert REASON in events["change-applied"]["failed_step"]


REFUSAL = Completed(1, "", f'external volume "sb-abc123_{LOCK_KEY}1" not found')


def play_locked(rehearsal, monkeypatch, plain_up):
    monkeypatch.setattr(change_steps, "Compose", lambda: SimpleNamespace(run=plain_up))
    return rehearsal.play(Step("confirm", "Save", ("db",)), Step("unlock", "Unlock"), locked_file="locked.json")


@pytest.mark.promise(name="plain-up")
def test_a_locked_override_is_rehearsed_with_a_plain_up_and_then_with_its_steps(rehearsal, monkeypatch):
    plain_up = MagicMock(return_value=REFUSAL)
    change = play_locked(rehearsal, monkeypatch, plain_up)["change-applied"]
    assert [call.args[0] for call in plain_up.call_args_list] == [["--file=locked.json", "up", "-d"]]
    assert (change["refused_up"], change["steps"], rehearsal.ups) == (True, 2, [("changed", [])])


def test_a_lock_that_compose_ignores_fails_the_rehearsal(rehearsal, monkeypatch):
    assert "plain `up`" in play_locked(rehearsal, monkeypatch, lambda *_: SUCCESS)["change-applied"]["failed_step"]
    assert rehearsal.ups == []


def test_a_refusal_that_comes_after_a_replacement_does_not_pass(rehearsal, monkeypatch):
    def refuse_late(*_):
        rehearsal.containers["web"] = make_container("web", "new")
        return REFUSAL

    assert "change-doubt" in play_locked(rehearsal, monkeypatch, refuse_late)


def test_up_keeps_the_containers_that_a_step_has_created(rehearsal):
    rehearsal.play(Step("create", "Create", ("db",)))
    assert rehearsal.ups == [("changed", [KEEP_CREATED])]


def test_a_step_gets_no_secret_of_this_machine_but_that_for_redis_and_cannot_print_it(rehearsal, monkeypatch):
    def print_variables(variables):
        given.update(variables)
        return Completed(1, " ".join(variables.values()), "")

    given = {}
    monkeypatch.setenv(REDIS_PASSWORD, PASSWORD)
    monkeypatch.setenv("CLOUD_TOKEN", "saffron-3-bridge")
    rehearsal.answer_step = print_variables
    events = rehearsal.play(make_exec("web", (REDIS_PASSWORD, "CLOUD_TOKEN")))
    assert given == {REDIS_PASSWORD: PASSWORD}
    assert "CLOUD_TOKEN" in events["change-doubt"]["says"]
    assert PASSWORD not in json.dumps(events)
