"""A set-up is repeated after `down` and `up` only if no node has kept any data."""

import asyncio
from types import SimpleNamespace

import pytest

import splitbrain as sb
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.events.cluster import Nodes
from splitbrain.harness.core.events.projects import Backing, ProjectDown, ProjectStorage, ServiceStorage
from splitbrain.harness.core.events.recovery import NotRecovered
from splitbrain.harness.run.recovery import second_set_up
from splitbrain.harness.store.events import EventLog
from splitbrain.harness.store.plan import Plan

KEPT = ServiceStorage({"/data": Backing.NAMED_VOLUME}, ["/data"], ["/data"])
ERASED = ServiceStorage(data_folders=["/data"], has_restart_policy=True)
WITHOUT_POLICY = ServiceStorage(data_folders=["/data"])


@pytest.fixture
def bring_up(tmp_path, monkeypatch):
    """Return a function that plays the end of `up`, and returns the steps that were taken and the events."""

    def play(*storages, error=None, via=""):
        steps = []

        async def repeat_command(_):
            steps.append("command")
            if error is not None:
                raise error

        async def retry_hook(target, name, cluster, folder):
            steps.append(name)

        async def open_client():
            steps.append("client")
            return ""

        monkeypatch.setattr(second_set_up.SecondSetUp, "_repeat_command", repeat_command)
        monkeypatch.setattr(second_set_up, "retry_hook", retry_hook)
        services = {f"db{number}": storage for number, storage in enumerate(storages)}
        events = EventLog(tmp_path / "events.jsonl")
        events.emit(Nodes(nodes=list(services), roles={name: name for name in services}, serving=list(services)))
        events.emit(ProjectDown(ProjectStorage(services)))
        system = SimpleNamespace(target=sb.Target({"ready_timeout": 1.0}), cluster=None, names=[])
        step = second_set_up.SecondSetUp(Plan("", set_up="form", via=via), system, system, events, tmp_path, open_client)
        events.listeners.append(step.on_event)
        asyncio.run(step.run())
        return steps, events

    return play


def list_kinds(events):
    kinds = [event["event"] for event in events.log.for_users()]
    return kinds[kinds.index("project-down") + 1 :]


def test_an_empty_system_gets_the_command_and_then_the_set_up_of_its_target(bring_up):
    steps, events = bring_up(ERASED, ERASED)
    assert (steps, list_kinds(events)) == (["command", "set_up"], ["warning", "set-up-again"])


def test_a_system_with_data_gets_neither_and_is_told_so_only_if_it_stays_broken(bring_up):
    steps, events = bring_up(KEPT, ERASED)
    assert (steps, list_kinds(events)) == ([], [])
    events.emit(NotRecovered("db1", waited_s=5.0, says="it is down"))
    assert events.log.for_users()[-1]["says"] == second_set_up.NOT_REPEATED.format(occasion="`down` and `up`")


@pytest.mark.parametrize("storage", [WITHOUT_POLICY, ERASED])
def test_a_failed_set_up_does_not_withdraw_the_loss(bring_up, storage):
    _, events = bring_up(storage, error=SetupError("it failed"))
    assert list_kinds(events) == ["warning", "set-up-again"]


def test_behind_a_proxy_one_client_connects_directly_to_create_the_tables(bring_up):
    steps, _ = bring_up(ERASED, via="proxy")
    assert steps[-1] == "client"
