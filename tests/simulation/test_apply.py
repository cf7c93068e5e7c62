"""`--apply` plays its row on the unchanged project, and the other rows on the changed one."""

import json
import shlex
import shutil
import tomllib
from pathlib import Path

import pytest

import splitbrain as sb
from splitbrain.harness.cli.commands import search_command
from splitbrain.harness.cli.main import main
from splitbrain.harness.core.errors import SetupError, UsageError
from splitbrain.harness.core.protocols.applying import LOGIN_REMOVED
from splitbrain.harness.core.util import clock
from splitbrain.harness.experiments.assessment import parts
from splitbrain.harness.experiments.assessment.change import adopt_changed_record
from splitbrain.harness.experiments.assessment.stage import Stage
from splitbrain.harness.store.assessment import AssessedService, AssessmentRecord
from testkit.simulation.applying import BREAKS, EFFECT_KEY, EMPTYING, ERASES, KEEPS
from testkit.simulation.clock import VirtualClock
from testkit.simulation.cluster import STORE_KEY
from testkit.simulation.comparison import list_mismatches
from testkit.simulation.running import run, write_system
from testkit.simulation.stores import STUCK_LINE, Store

SINGLE = Store(nodes=1)


def apply(folder, store, effect, rows, *words, **switches):
    folder.mkdir(exist_ok=True)
    override = folder / "change.yaml"
    override.write_text(json.dumps({EFFECT_KEY: effect, STORE_KEY: switches}))
    return run(folder, store, "--apply", str(override), "--nemesis", f"assess,{rows}", *words)


def add_event(folder, event, **fields):
    with (folder / "events.jsonl").open("a") as events:
        print(json.dumps({"time": 10**10, "event": event, **fields}), file=events)


def test_the_other_rows_are_those_of_the_changed_project(tmp_path):
    weak = Store(nodes=1, syncs=False, restart="no")  # without a policy, it has no row primary-crash
    assessment = apply(tmp_path, weak, KEEPS, "primary-crash,power-cut", syncs=True, restart="always")
    assert {failure: row.valid for failure, row in assessment.rows.items()} == {"apply": True, "primary-crash": True, "power-cut": True}
    assert list_mismatches(assessment.get_part("apply")) == []
    assert assessment.rows["apply"].writes_down_s > 0


def test_an_erasing_change_fails_a_project_without_volumes(tmp_path):
    assessment = apply(tmp_path, Store(nodes=1, has_volumes=False, syncs=False), ERASES, "apply")
    part = assessment.get_part("apply")
    assert (assessment.exit_code, assessment.rows["apply"].lost) == (1, len(part.truth.lost))
    assert [EMPTYING in fix.says for fix in assessment.results.fixes] == [True]
    assert assessment.results.assessed.override is None


@pytest.mark.costly
def test_the_printed_line_accepts_the_finding(tmp_path):
    printed = apply(tmp_path / "first", SINGLE, ERASES, "apply").printed
    (line,) = [line[line.index("accept.") :] for line in printed.splitlines() if 'accept."' in line]
    (tmp_path / "accept.toml").write_text(line)
    assert apply(tmp_path / "second", SINGLE, ERASES, "apply", "--accept", str(tmp_path / "accept.toml")).exit_code == 0


@pytest.mark.costly
def test_no_other_row_is_played_if_the_changed_project_does_not_come_up(tmp_path):
    assessment = apply(tmp_path, SINGLE, BREAKS, "power-cut")
    (missing,) = [part for part in assessment.results.assessed.not_played if part.is_missing]
    assert (assessment.exit_code, list(assessment.rows), missing.failure) == (1, ["apply"], "power-cut")
    assert STUCK_LINE in missing.not_played


@pytest.mark.costly
def test_without_its_row_only_the_changed_project_is_assessed(tmp_path):
    assessment = apply(tmp_path, SINGLE, BREAKS, "power-cut,-apply", syncs=False)
    assert {failure: row.valid for failure, row in assessment.rows.items()} == {"power-cut": False}


@pytest.mark.costly
def test_a_replay_applies_the_override_again(tmp_path):
    first = apply(tmp_path, SINGLE, ERASES, "apply")
    assert tomllib.loads((first.folder / "plan.toml").read_text())["apply"].endswith("change.yaml")
    with clock.use(VirtualClock()):
        assert main(["run", str(first.folder), "--no-html"]) == 1
    replayed = json.loads((tmp_path / "store/latest/results.json").read_text())
    assert replayed["path"] != str(first.folder)
    assert replayed["tested"]["applied"]["emptied"]


@pytest.mark.costly
def test_a_replay_that_never_applies_the_override_gives_no_verdict(tmp_path):
    part = apply(tmp_path, SINGLE, ERASES, "apply").get_part("apply")
    (tmp_path / "kill.toml").write_text('[[line]]\nfault = "kill"\ntarget = "n1"\nat = 1\nfor = 1\n')
    with clock.use(VirtualClock()):
        assert main(["run", str(part.folder), "--schedule", str(tmp_path / "kill.toml"), "--time-limit", "5", "--no-html"]) == 2


@pytest.mark.costly
def test_an_override_may_be_named_through_the_link_to_the_latest_run(tmp_path):
    first = apply(tmp_path, SINGLE, KEEPS, "apply")
    shutil.copy(tmp_path / "change.yaml", first.folder / "fix.yaml")
    second = run(tmp_path, SINGLE, "--apply", str(tmp_path / "store/latest/fix.yaml"), "--nemesis", "assess,primary-kill")
    assert {failure: row.valid for failure, row in second.rows.items()} == {"apply": True, "primary-kill": True}


def test_someone_elses_override_needs_consent_even_for_ones_own_project(tmp_path, capsys):
    part = apply(tmp_path, SINGLE, KEEPS, "apply").get_part("apply")
    foreign = shutil.copytree(part.folder, tmp_path / "download" / part.folder.name)
    plan = foreign / "plan.toml"
    plan.write_text(plan.read_text().replace("change.yaml", "theirs.yaml"))
    assert main(["run", str(foreign), "--compose", str(tmp_path / "compose.yaml")]) == 254
    assert "theirs.yaml, and run its steps" in capsys.readouterr().err


@pytest.mark.costly
def test_stop_on_anomaly_ends_with_the_change(tmp_path):
    assert list(apply(tmp_path, SINGLE, ERASES, "primary-kill", "--stop-on-anomaly").rows) == ["apply"]


@pytest.mark.costly
def test_repeats_do_not_ignore_an_override(tmp_path, capsys):
    weak = run(tmp_path, Store(nodes=1, syncs=False), "--nemesis", "assess,power-cut")
    (tmp_path / "change.yaml").write_text(json.dumps({EFFECT_KEY: KEEPS, STORE_KEY: {"syncs": True}}))
    with clock.use(VirtualClock()):
        assert main(["run", str(weak.folder), "--repeat", "1", "--apply", str(tmp_path / "change.yaml")]) == 254
    assert "--apply needs an assessment" in capsys.readouterr().err


@pytest.mark.costly
def test_a_search_of_the_stored_plan_is_one_of_the_changed_project(tmp_path, monkeypatch):
    def build_and_stop(*given):
        searched.append(build(*given))
        raise UsageError("far enough")

    searched, build = [], search_command._build_plan
    monkeypatch.setattr(search_command, "_build_plan", build_and_stop)
    main(["search", str(apply(tmp_path, SINGLE, KEEPS, "apply").folder / "plan.toml")])
    assert [(plan.apply, Path(plan.compose_files[-1]).name) for plan in searched] == [("", "change.yaml")]


@pytest.mark.costly
def test_an_override_that_cannot_be_rehearsed_is_not_valid(tmp_path, monkeypatch):
    monkeypatch.setattr(
        parts, "find_omission", lambda failure, _: parts.Omission("the clients cannot follow") if failure.name == "apply" else None
    )
    assessment = apply(tmp_path, SINGLE, ERASES, "primary-kill")
    assert (assessment.exit_code, assessment.rows["primary-kill"].valid) == (2, True)


@pytest.mark.costly
@pytest.mark.parametrize(
    "rows",
    [pytest.param("primary-kill", marks=pytest.mark.costly), pytest.param("primary-crash", marks=pytest.mark.costly), "apply,default"],
)  # without a policy, there is no row primary-crash
def test_a_changed_project_that_does_not_start_afresh_is_not_valid(tmp_path, monkeypatch, rows):
    def fail(_):
        raise SetupError("its first start fails")

    monkeypatch.setattr(Stage, "apply_change", fail)
    assessment = apply(tmp_path, Store(nodes=1, restart="no"), KEEPS, rows)
    assert (assessment.exit_code, assessment.rows["apply"].valid) == (2, True)
    assert "its first start fails" in " ".join(assessment.printed.split())


def test_a_store_is_not_excused_as_a_cache_once_the_override_has_taken_its_volume():
    record = AssessmentRecord([AssessedService("db", "Redis", 1, "")], [])
    adopt_changed_record(record, AssessmentRecord([AssessedService("db", "Redis", 1, "it has no mount")], []))
    assert [service.cache for service in record.services] == [""]


@pytest.mark.costly
@pytest.mark.parametrize(
    ("event", "fields", "broken"),
    [
        (LOGIN_REMOVED, {"node": "n1"}, [LOGIN_REMOVED]),
        ("left-broken", {"container": "web", "problem": "keeps restarting"}, ["not-recovered"]),
    ],
)
def test_a_change_that_keeps_the_data_can_still_fail(tmp_path, event, fields, broken):
    folder = apply(tmp_path, SINGLE, KEEPS, "apply").get_part("apply").folder
    add_event(folder, event, **fields)
    assert sb.check(folder).results.broken == broken


@pytest.mark.costly
@pytest.mark.parametrize("effect", [pytest.param(KEEPS, marks=pytest.mark.costly), ERASES])
def test_a_rehearsal_that_went_wrong_gives_no_verdict(tmp_path, effect):
    folder = apply(tmp_path, SINGLE, effect, "apply").get_part("apply").folder
    add_event(folder, "change-doubt", says="the Engine failed")
    assert sb.check(folder).results.valid == "unknown"


@pytest.mark.parametrize(
    ("words", "problem"),
    [
        ("--compose shop --apply change.yaml", "only to a copy"),
        ("etcd --apply change.yaml", "only to a copy"),
        ("COPY --apply missing.yaml", "is not a file"),
        ("COPY --apply ''", "is empty"),
        ("COPY --apply compose.yaml", "already a part"),
        ("COPY --apply change.yaml --nemesis kill", "-f compose.yaml -f change.yaml"),
        ("COPY --nemesis assess,apply", "--apply FILE"),
    ],
)
def test_a_misplaced_option_is_refused(tmp_path, monkeypatch, capsys, words, problem):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "change.yaml").write_text("{}")
    assert main(["run", *shlex.split(words.replace("COPY", shlex.join(write_system(tmp_path, SINGLE))))]) == 254
    assert problem in " ".join(capsys.readouterr().err.split())
