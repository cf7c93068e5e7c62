"""After its table, the bare command tries its own fixes, and withdraws those that fail or harm."""

import json
from types import SimpleNamespace
from unittest.mock import Mock

import pytest
from msgspec.structs import replace

import splitbrain as sb
from splitbrain.harness.cli.main import main
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.protocols.copies import BrokenService
from splitbrain.harness.core.settings import defaults
from splitbrain.harness.core.util import clock
from splitbrain.harness.core.verdicts.fixes import Change
from splitbrain.harness.experiments.assessment import rehearsal, trial
from splitbrain.harness.experiments.assessment.player import Player
from splitbrain.harness.experiments.assessment.stage import Stage
from splitbrain.harness.run.overrides import writing
from splitbrain.harness.run.overrides.draft import Draft, EditedFix
from testkit.simulation.applying import EFFECT_KEY, ERASES, KEEPS
from testkit.simulation.clock import VirtualClock
from testkit.simulation.cluster import STORE_KEY
from testkit.simulation.running import RATE, run, write_system
from testkit.simulation.stores import Store
from testkit.simulation.target import ASYNCHRONOUS, UNSYNCED, SimulatedStore

pytestmark = pytest.mark.costly
SYNC, WAIT = UNSYNCED.action, ASYNCHRONOUS.action
UNSYNCED_SERVER, TWO_FLAWS = Store(nodes=1, syncs=False), Store(syncs=False, waits_for_replicas=False)
POWER_CUT = "assess,default,power-cut"  # as in the bare command, the episodes are wanted
BOTH_ROWS = f"{POWER_CUT},primary-isolation"


@pytest.fixture
def written(monkeypatch):
    """By a fix's action: the switches that the override really sets for it, and what applying it does to old data."""
    written = {SYNC: {"syncs": True}, WAIT: {"waits_for_replicas": True}}

    def make_draft(_folder, _project, _storage, fixes, _is_stack):
        switches = {name: value for fix in fixes for name, value in written[fix.action].items()}
        effect = switches.pop(EFFECT_KEY, KEEPS)
        return Draft(json.dumps({EFFECT_KEY: effect, STORE_KEY: switches}), [], [], "")

    monkeypatch.setattr(writing, "Project", lambda source, *_: SimpleNamespace(source=source))
    monkeypatch.setattr(writing, "_edit", lambda fix, _: EditedFix(fix.action, Change(), []))
    monkeypatch.setattr(writing, "make_draft", make_draft)
    return written


def read_outcomes(assessment):
    return {proof.action: (proof.outcome, proof.is_withdrawn) for proof in assessment.results.assessed.override.rehearsal.proofs}


def read_switches(assessment):
    file = assessment.folder / "fix.yaml"
    return json.loads(file.read_text())[STORE_KEY] if file.exists() else None


def test_a_fix_that_cures_stays_and_the_verdict_too(tmp_path, written, capsys):
    assessment = run(tmp_path, UNSYNCED_SERVER, "--nemesis", f"{POWER_CUT},primary-kill")
    assert (read_outcomes(assessment), read_switches(assessment)) == ({SYNC: ("cured", False)}, {"syncs": True})
    assert (assessment.exit_code, assessment.results.valid, assessment.rows["power-cut"].valid) == (1, False, False)
    assert assessment.printed.index("INVALID") < assessment.printed.index("rehearsing") < assessment.printed.index("cured")
    override = assessment.results.assessed.override
    (tried,) = override.rehearsal.runs
    assert [row.failure for row in sb.check(assessment.folder / tried).results.assessment] == ["apply", "power-cut"]
    assert sb.check(assessment.folder).results.assessed.override == override
    main(["show", str(assessment.folder)])
    assert "cured" in capsys.readouterr().out
    assert "cured" in (assessment.folder / "report.md").read_text()


def blame_clients(monkeypatch, is_effective):
    """Make the wait for replicas a matter of the clients, who ask for it with -o wait=1."""

    async def read_server_risks(_target, _access):
        return []

    async def read_client_risks(target, _access):
        return [] if target.opt["wait"] == 1 else [replace(ASYNCHRONOUS, options=("wait=1",))]

    async def set_up(target, site):
        for shard in site.world.shards:
            shard._store = replace(shard._store, waits_for_replicas=is_effective and target.opt["wait"] == 1)

    monkeypatch.setattr(SimulatedStore, "options", {"wait": sb.Option(0, "replicas to wait for")})
    for hook in (read_server_risks, read_client_risks, set_up):
        monkeypatch.setattr(SimulatedStore, hook.__name__, hook)


@pytest.mark.parametrize(("is_effective", "outcome"), [(True, "cured"), (False, "not cured")])
def test_a_fix_for_clients_is_tried_and_each_report_tells_of_its_withdrawal(tmp_path, monkeypatch, is_effective, outcome):
    blame_clients(monkeypatch, is_effective)
    junit, job_summary = tmp_path / "verdict.xml", tmp_path / "summary.md"
    monkeypatch.setenv("GITHUB_ACTIONS", "true")
    monkeypatch.setenv("GITHUB_STEP_SUMMARY", str(job_summary))
    words = ["--nemesis", "assess,default,primary-isolation", "--junit", str(junit)]
    assessment = run(tmp_path, Store(waits_for_replicas=False), *words)
    assert read_outcomes(assessment) == {WAIT: (outcome, not is_effective)}
    assert ("wait=1" in assessment.results.assessed.override.command) == is_effective
    finding = (assessment.folder / "report.md").read_text().partition("client fix")[2].partition("cost of fix")[0]
    for text in (finding, junit.read_text(), job_summary.read_text()):
        assert ("withdrawn" in text) != is_effective


def test_a_fix_without_effect_is_withdrawn_and_the_other_stays(tmp_path, written):
    written[SYNC] = {}
    assessment = run(tmp_path, TWO_FLAWS, "--nemesis", BOTH_ROWS)
    assert read_outcomes(assessment) == {WAIT: ("partly cured", False), SYNC: ("not cured", True)}  # the power cut needs both
    assert assessment.results.assessed.override.applied == [WAIT]


@pytest.mark.costly
@pytest.mark.parametrize(("harmful", "sound"), [(SYNC, WAIT), (WAIT, SYNC)])
def test_only_the_fix_that_harms_is_withdrawn(tmp_path, written, harmful, sound):
    written[harmful][EFFECT_KEY] = ERASES
    assessment = run(tmp_path, TWO_FLAWS, "--nemesis", BOTH_ROWS)
    outcomes = read_outcomes(assessment)
    assert (outcomes[harmful], outcomes[sound][1], assessment.exit_code) == (("harms", True), False, 1)
    assert read_switches(assessment) == written[sound]


@pytest.mark.costly
def test_a_fix_that_breaks_its_row_in_a_new_way_harms(tmp_path, written):
    written[SYNC]["rejoins"] = False
    assessment = run(tmp_path, Store(syncs=False), "--nemesis", POWER_CUT)
    assert (read_outcomes(assessment), read_switches(assessment)) == ({SYNC: ("harms", True)}, None)
    assert not assessment.results.assessed.override.command


@pytest.mark.costly
@pytest.mark.parametrize(
    ("with_fix", "without_fix", "outcome"),
    [
        (BrokenService("db has exited"), None, "harms"),
        (SetupError("the subnet is taken"), None, "not tried"),
        (BrokenService("db has exited"), BrokenService("the disk is full"), "not tried"),
        (BrokenService("db has exited"), KeyboardInterrupt(), "not tried"),
    ],
)
def test_a_failed_start_harms_only_if_a_service_fails_and_starts_without_the_fix(
    tmp_path, written, monkeypatch, with_fix, without_fix, outcome
):
    def fail(_):
        if without_fix is not None:
            monkeypatch.setattr(trial, "open_system", Mock(side_effect=without_fix))
        raise with_fix

    monkeypatch.setattr(Stage, "apply_change", fail)
    assessment = run(tmp_path, UNSYNCED_SERVER, "--nemesis", POWER_CUT)
    assert read_outcomes(assessment) == {SYNC: (outcome, outcome == "harms")}
    assert (read_switches(assessment) is None) == (outcome == "harms")
    (proof,) = assessment.results.assessed.override.rehearsal.proofs
    assert all(error.seen in proof.says[0] for error in (with_fix, without_fix) if isinstance(error, SetupError))


@pytest.mark.parametrize(("rows", "passed"), [(POWER_CUT, []), (f"{POWER_CUT},primary-kill", ["primary-kill"])])
def test_a_cure_names_the_passed_rows_that_were_not_tried_with_it(tmp_path, written, capsys, rows, passed):
    assessment = run(tmp_path, UNSYNCED_SERVER, "--nemesis", rows)
    (proof,) = assessment.results.assessed.override.rehearsal.proofs
    assert (proof.outcome, proof.not_replayed) == ("cured", passed)
    texts = [assessment.printed, (assessment.folder / "report.md").read_text()]
    for options in ([], ["--details"]):
        main(["show", str(assessment.folder), *options])
        texts.append(capsys.readouterr().out)
    for text in texts:
        assert ("not tried" in " ".join(text.split()).partition("cured")[2]) == bool(passed)


@pytest.mark.costly
def test_without_the_time_to_find_the_culprit_no_suspect_stays(tmp_path, written, monkeypatch):
    written[SYNC][EFFECT_KEY] = ERASES
    ends = iter([""])
    monkeypatch.setattr(rehearsal._Rehearser, "_explain_end", lambda _: next(ends, rehearsal.NO_TIME))
    assessment = run(tmp_path, TWO_FLAWS, "--nemesis", BOTH_ROWS)
    assert (set(read_outcomes(assessment).values()), read_switches(assessment)) == ({("unproven", True)}, None)


@pytest.mark.costly
def test_no_row_begins_after_the_time_of_the_episodes(tmp_path, written, monkeypatch):
    monkeypatch.setattr(rehearsal, "defaults", SimpleNamespace(ROUND_LIMIT=defaults.ROUND_LIMIT / 1000))
    assessment = run(tmp_path, UNSYNCED_SERVER, "--nemesis", POWER_CUT)
    assert (read_outcomes(assessment), read_switches(assessment)) == ({SYNC: ("not tried", False)}, {"syncs": True})
    assert rehearsal.NO_TIME in " ".join(assessment.printed.split())


@pytest.mark.costly
def test_ctrl_c_only_ends_the_rehearsal(tmp_path, written, monkeypatch):
    def play_row(player, attempt, original=Player.play_row):
        played.append(attempt.part.failure)
        if len(played) == 3:
            raise KeyboardInterrupt
        original(player, attempt)

    played = []
    monkeypatch.setattr(Player, "play_row", play_row)
    assessment = run(tmp_path, UNSYNCED_SERVER, "--nemesis", POWER_CUT)
    assert (played, assessment.exit_code, assessment.results.cut_short) == (["power-cut", "apply", "power-cut"], 1, "")
    assert (read_outcomes(assessment), read_switches(assessment)) == ({SYNC: ("not tried", False)}, {"syncs": True})


@pytest.mark.costly
def test_json_is_one_document_with_the_outcome(tmp_path, written, capfd):
    words = ["--nemesis", POWER_CUT, "--store", str(tmp_path / "store"), "--rate", str(RATE), "--json"]
    with clock.use(VirtualClock()):
        assert main(["run", *write_system(tmp_path, UNSYNCED_SERVER), *words]) == 1
    (proof,) = json.loads(capfd.readouterr().out)["assessed"]["override"]["rehearsal"]["proofs"]
    assert proof["outcome"] == "cured"
    assert "<dt>cured" in (tmp_path / "store/latest/report.html").read_text().lower()


@pytest.mark.costly
@pytest.mark.parametrize("words", [["--nemesis", "assess,power-cut"], ["--nemesis", POWER_CUT, "--stop-on-anomaly"]])
def test_it_can_be_omitted(tmp_path, written, words):
    assessment = run(tmp_path, UNSYNCED_SERVER, *words)
    assert (assessment.results.assessed.override.rehearsal, read_switches(assessment)) == (None, {"syncs": True})
    assert not (assessment.folder / rehearsal.REHEARSALS_FOLDER).exists()
