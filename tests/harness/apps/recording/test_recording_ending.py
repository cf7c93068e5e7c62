"""The end of a recording: which services are restarted, and what the verdict says if the data is not back."""

import contextlib
from types import SimpleNamespace
from unittest.mock import MagicMock, create_autospec

import pytest

from splitbrain.harness.apps.recording.state import halting, healing, project
from splitbrain.harness.apps.recording.state.restorable import RestoreError, Site
from splitbrain.harness.apps.scenarios.containers import ContainerApplication
from splitbrain.harness.apps.verdict.verdict import check_trials
from splitbrain.harness.core.errors import LostError
from splitbrain.harness.report.kinds import make_report
from tests.harness.apps.simulated_recording import RecordedApplication, pay_carelessly


async def pay(app, body):
    await app.query("UPDATE accounts", lambda: app.account.update(balance=app.account["balance"] - 1))
    return 200


@pytest.mark.parametrize(("handler", "usual", "valid"), [(pay, True, "unknown"), (pay_carelessly, False, False)])
def test_lost_data_leads_every_verdict(monkeypatch, handler, usual, valid):
    app = RecordedApplication(pay=handler)
    assert app.test(monkeypatch, "pay").valid is usual
    for stored, shown in (("a1b2c3", "a1b2c3"), ("--all --yes", "RUN")):
        app.log.unrestored_run = stored
        results = check_trials(app.log, "run")
        assert results.valid == valid
        assert make_report(results).describe_headline() == f"your data was not put back: run `splitbrain heal {shown}`"


def hold(monkeypatch, protected=(), stopped=(), failing=""):
    """Halt a project of four services. Return the halt, and what has happened."""
    events, names = [], ["web", "worker", "nginx", "db"]

    def note(event):
        if event == failing:
            raise LostError("Docker refused")
        events.append(event)

    @contextlib.contextmanager
    def halt_container(name, keep_mounted):
        note(f"halt {name}")
        yield
        note(f"start {name}")

    application = create_autospec(ContainerApplication, instance=True, copy=None)
    application.containers = dict.fromkeys(names, SimpleNamespace(on_restart=()))
    application.get_service, application.list_proxies = str, lambda: {"nginx"}
    application.is_running, application.wait_until_listening = lambda name: name not in stopped, lambda _: []
    application.explain_no_reboot = lambda name: "it was started with --rm" if name in protected else ""
    owner = SimpleNamespace(application=application, ids=names, halt=halt_container, build_site=lambda *_: Site("db", *[None] * 3))
    monkeypatch.setattr(halting, "list_servers", lambda _: {"db"})
    halt = halting.ApplicationHalt(owner, events.append)
    halt.choose_containers()
    with halt.hold():
        events.append(f"restore {halt.build_site('db', None).is_application_halted()}")
    return halt, events


def test_only_the_application_is_restarted_and_only_after_the_restore(monkeypatch):
    halt, events = hold(monkeypatch)
    assert events == ["halt web", "halt worker", "restore True", "start worker", "start web"]
    assert halt.describe()[0].endswith(": web, worker") and halt.problems == []


def test_a_protected_or_stopped_container_is_left_alone(monkeypatch):
    halt, events = hold(monkeypatch, protected=["web"], stopped=["worker"])
    warning = "web is not restarted, since it was started with --rm; what it keeps in memory can undo the restore"
    assert events == ["restore False", warning] and halt.describe()[-1] == f"{warning}."


def test_a_container_that_fails_stops_neither_the_restore_nor_the_others(monkeypatch):
    halt, events = hold(monkeypatch, failing="halt web")
    assert events == ["halt worker", "restore False", "start worker"] and "web could not be halted" in halt.problems[0]
    halt, events = hold(monkeypatch, failing="start worker")
    assert (events[-1], halt.problems) == ("start web", ["worker did not start again: Docker refused"])


@pytest.mark.parametrize(
    ("restores", "is_kept"), [([[]], False), ([RestoreError("gone")], True), ([[], []], False), ([[], RestoreError("gone")], True)]
)
def test_the_copy_is_deleted_only_if_the_data_is_back_after_the_restart(restores, is_kept):
    part = MagicMock(**{"finish.side_effect": restores, "is_erased.return_value": len(restores) == 2})
    state = MagicMock(_parts={"db": part}, _halt=MagicMock(problems=[]), _application=MagicMock(copy=None))
    copy = state._journal
    ending = project.ProjectState.close(state)
    assert (bool(ending.losses), not copy.remove.called, part.finish.call_count) == (is_kept, is_kept, len(restores))


def test_heal_fails_if_a_part_is_not_back(monkeypatch, tmp_path):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    recovery = MagicMock(**{"describe_changes.return_value": ["orders"], "restore.side_effect": RestoreError("orders is gone")})
    with pytest.raises(RestoreError, match="orders is gone"):
        healing._offer({"db": recovery}, MagicMock(problems=[]), "a1b2c3", 0, [], True, print)


@pytest.mark.parametrize(("count", "last"), [(healing.MAX_SHOWN_LINES, "  a row"), (healing.MAX_SHOWN_LINES + 2, "  and 2 more")])
def test_heal_shortens_a_long_list_of_changes(monkeypatch, tmp_path, count, last):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    recovery = MagicMock(**{"describe_changes.return_value": ["a row"] * count, "restore.return_value": []})
    said = []
    healing._offer({"db": recovery}, MagicMock(problems=[]), "a1b2c3", 0, [], True, said.append)
    listed = [line for line in said if line.startswith("  ")]
    assert listed.count("  a row") == healing.MAX_SHOWN_LINES
    assert listed[-1] == last
