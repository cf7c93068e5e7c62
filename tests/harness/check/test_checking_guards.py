"""How the verdicts of a case's checkers become its results, and that a step which only explains them cannot change the verdict."""

from types import SimpleNamespace
from unittest.mock import ANY, MagicMock

import pytest

from splitbrain.harness.check import checking, collecting
from splitbrain.harness.check.checking import check_case, check_path, check_run, read_and_check
from splitbrain.harness.check.explaining import histories, runs
from splitbrain.harness.check.explanations import run_settings
from splitbrain.harness.check.explanations.run_facts import ERROR_FILE
from splitbrain.harness.check.interface.protocol import CheckContext, Phase, known_models
from splitbrain.harness.check.interface.signature import INTEGER, Operation, Signature
from splitbrain.harness.check.jobs import checker_options
from splitbrain.harness.check.jobs.case import Budget, Case, CheckRequest
from splitbrain.harness.check.jobs.checker_options import make_checker
from splitbrain.harness.check.rules import nothing_observed
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.events.run import Proved
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec
from splitbrain.harness.core.settings import registry
from splitbrain.harness.core.verdicts.verdict import Anomaly, AtEnd, Reason, Verdict
from splitbrain.harness.history.history import History
from splitbrain.harness.store.kinds import CRASH_SWEEP
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.sweeps import verdict

S = 1_000_000_000
NO_OPTIONS = CheckRequest()
ENDED = (Phase("end", 0, 0),)


def build(*calls, header=None):
    """Each call is (f, argument, outcome, result)."""
    lines = [line for f, argument, outcome, result in calls for line in (("invoke", f, argument), (outcome, f, result))]
    return History([Op(index, index, 0, *line) for index, line in enumerate(lines)], header)


WRITE = ("write", 1, "ok", 1)


def lose():
    return Verdict(False, anomalies=[Anomaly("lost", "it is gone", [0])], counts={"lost": 1})


class Bench:
    """Registers made-up checkers, runs their jobs in this process, and replaces the steps that only explain a verdict by mocks."""

    def __init__(self, monkeypatch, folder):
        self.folder, self.classes, self.batches, self.steps = folder, {}, [], MagicMock()
        self.plan = Plan("store", time_limit=10)
        monkeypatch.setattr(registry, "find", lambda group, name: {"checkers": self.classes}[group][name])
        monkeypatch.setattr(checker_options, "get_options", lambda cls: getattr(cls, "options", {}))
        monkeypatch.setattr(collecting, "run_jobs", self.run_jobs)
        monkeypatch.setattr(histories, "run_jobs", self.run_jobs)
        monkeypatch.setattr(runs, "read_plan", lambda path: {folder / "plan.toml": self.plan}[path])
        monkeypatch.setattr(run_settings, "summarize_settings", lambda plan: {"target": plan.target})
        explaining = {
            histories: "annotate_assumptions add_user_rules add_user_reports annotate_failed_writes describe_guess note_missing_overlap",
            runs: "annotate_causes add_run_facts add_inside_gaps annotate_statements add_fault_costs select_fixes match_known_finding",
        }
        for module, names in explaining.items():
            for name in names.split():
                monkeypatch.setattr(module, name, getattr(self.steps, name))
        self.steps.note_missing_overlap.return_value = ["no overlap"]

    def run_jobs(self, jobs, timeout_s, memory_mb):
        self.batches.append(([(job.name, job.pure) for job in jobs], timeout_s, memory_mb))
        return {job.name: job.judge() for job in jobs}

    def add(self, name, verdict=None, informs=False, is_builtin=True, **members):
        def check(checker, history, context):
            assert (history, context) == (self.case.history, self.case.context)
            return verdict or Verdict(True)

        module = "splitbrain.checkers.made_up" if is_builtin else "users"
        self.classes[name] = type(name, (), {"__module__": module, "check": check} | members)
        return CheckerSpec(name, informs=informs)

    def make_case(self, *specs, history=None, guessed="", **context):
        self.case = Case(str(self.folder), history or build(WRITE), specs, CheckContext(**context), seed=7, guessed=guessed)
        return self.case

    def check(self, *specs, request=NO_OPTIONS, **fields):
        return check_case(self.make_case(*specs, **fields), request)

    def check_run(self, *events, verdict=None, phases=ENDED, **fields):
        events = [{"time": 0} | event for event in events]
        return self.check(self.add("set", verdict), is_run=True, nodes=["n1", "n2"], events=events, phases=list(phases), **fields)


@pytest.fixture
def bench(monkeypatch, tmp_path):
    known_models()  # a module that is first imported during a test would keep the made-up registry
    monkeypatch.setattr("splitbrain.harness.check.witnesses.verify.verify_verdict", lambda checker, history, verdict: verdict)
    return Bench(monkeypatch, tmp_path)


@pytest.mark.parametrize(("timeout_s", "informing_s"), [(99, 20), (5, 5)])
def test_a_checker_that_only_informs_has_a_short_limit_and_keeps_only_its_facts(bench, timeout_s, informing_s):
    informed = Verdict(False, "it failed", facts={"lag": 1}, at_end=[AtEnd("add")])
    specs = bench.add("set"), bench.add("lag", informed, informs=True), bench.add("own", is_builtin=False)
    results = bench.check(*specs, request=CheckRequest(budget=Budget(timeout_s, 70)), expected="eventual")
    assert bench.batches == [([("set", True), ("own", False)], timeout_s, 70), ([("lag", True)], informing_s, 70)]
    assert results.checkers == {"set": {"valid": True}, "own": {"valid": True}, "lag": {"valid": True, "facts": {"lag": 1}}}
    assert (results.valid, results.at_end, results.notes, results.incomplete) == (True, [AtEnd("add")], ["no overlap"], [])
    assert (results.path, results.seed, results.expected) == (str(bench.folder), 7, "eventual")


@pytest.mark.parametrize(("max_lines", "is_run", "is_small"), [(2, False, True), (1, False, False), (2, True, False)])
def test_only_a_small_file_is_counted_without_a_child_and_needs_no_shared_data(bench, monkeypatch, max_lines, is_run, is_small):
    monkeypatch.setattr(collecting, "MAX_SMALL_HISTORY_LINES", max_lines)
    warmed = []
    results = bench.check(bench.add("stats"), bench.add("set", warm=warmed.append), is_run=is_run)
    assert [name for name, _ in bench.batches[0][0]] == (["set"] if is_small else ["stats", "set"])
    assert (set(results.checkers), warmed) == ({"set", "stats"}, [] if is_small else [bench.case.history])


NOTHING = Reason("nothing-observed", "no successful operation wrote or returned any data, so nothing was observed")


@pytest.mark.parametrize(
    ("call", "members", "failed_cas", "is_observed"),
    [
        (("read", None, "ok", 5), {}, "nothing", True),
        (("read", None, "ok", 5), {"starts": 5}, "nothing", False),
        (WRITE, {"telling": {"read"}}, "nothing", False),
        (("cas", [1, 2], "fail", None), {}, "nothing", False),
        (("cas", [1, 2], "fail", None), {}, "observes", True),
    ],
)
def test_the_first_checker_says_what_counts_as_an_observation(bench, call, members, failed_cas, is_observed):
    specs = bench.add("lag", informs=True), bench.add("set", Verdict(True, facts={"ops": 1}), **members), bench.add("other")
    results = bench.check(*specs, history=build(call), request=CheckRequest(failed_cas=failed_cas))
    assert (results.reasons, results.checkers["set"]["facts"]) == ([] if is_observed else [NOTHING], {"ops": 1})


def test_a_violation_stands_although_nothing_was_observed(bench):
    assert bench.check(bench.add("set", lose()), history=build(("write", 1, "fail", 1))).valid is False


@pytest.mark.parametrize(
    ("inferred", "fields", "is_suggested"),
    [
        ("queue", {}, True),
        ("", {}, False),
        ("queue", {"guessed": "queue"}, False),
        ("queue", {"request": CheckRequest("queue"), "guessed": "set"}, False),
        ("queue", {"is_run": True}, False),
        ("queue", {"history": build(WRITE, header={"model": "set"})}, False),
    ],
)
def test_a_file_that_does_not_fit_is_not_checked_and_may_look_like_another_model(bench, monkeypatch, inferred, fields, is_suggested):
    monkeypatch.setattr(collecting, "infer_model", lambda history: inferred if history is bench.case.history else None)
    signature = Signature({"add": Operation(INTEGER)})
    results = bench.check(*(bench.add(name, lose(), name == "lag", signature=signature) for name in ("lag", "set", "sum")), **fields)
    codes = ["malformed-history", *["other-model"] * is_suggested]
    assert [results.checkers[name].get("codes") for name in ("lag", "set", "sum")] == [None, codes, codes]
    assert (results.valid, Reason("other-model", "its operations look like --as queue") in results.reasons) == ("unknown", is_suggested)


@pytest.mark.parametrize(("verdict", "notes", "warnings"), [(None, ["no overlap"], []), (lose(), [], ["how it was read"])])
def test_an_invalid_verdict_warns_of_how_the_file_was_read(bench, verdict, notes, warnings):
    history = build(WRITE)
    history.note_interpretation("how it was read")
    results = bench.check(bench.add("set", verdict), history=history)
    assert (results.notes, results.warnings) == (["how it was read", *notes], warnings)


@pytest.mark.parametrize(
    ("step", "name", "is_run", "valid"),
    [
        ("annotate_assumptions", "the search for assumptions", False, False),
        ("add_user_rules", "the description of the rules", False, False),
        ("annotate_failed_writes", "the search for failed writes", False, False),
        ("describe_guess", "the check as other models", False, False),
        ("note_missing_overlap", "the search for overlapping operations", False, True),
        ("annotate_causes", "the search for causes", True, False),
        ("add_run_facts", "the summary of the events", True, True),
        ("add_fault_costs", "the table of fault costs", True, True),
        ("select_fixes", "the search for a fix", True, False),
        ("match_known_finding", "the comparison with known findings", True, False),
        ("annotate_statements", "the search for SQL statements", True, False),
    ],
)
def test_a_step_that_fails_to_explain_a_verdict_becomes_a_note(bench, step, name, is_run, valid):
    getattr(bench.steps, step).side_effect = KeyError(3)
    results = bench.check(bench.add("set", None if valid else lose()), guessed="set", is_run=is_run)
    note = f"the explanation is incomplete: {name} failed: KeyError: 3"
    assert (results.valid, results.incomplete, results.notes) == (valid, [note], [note])


def test_a_missing_plan_becomes_notes_and_a_damaged_event_fails_no_explanation(bench):
    bench.plan = None
    results = bench.check_run({"event": "proved", "type": 1})
    assert bench.case.context.log.has_damaged(Proved)
    assert results.valid is True
    assert [note.partition(" failed: ")[0] for note in results.incomplete] == [
        f"the explanation is incomplete: the {what}" for what in ("summary of the settings", "advice on failovers")
    ]


@pytest.mark.parametrize("consistency", ["", "strong"])
def test_each_explaining_step_gets_the_case_and_its_results(bench, consistency):
    request, verdict, steps = CheckRequest(consistency=consistency), lose(), bench.steps
    results = bench.check_run({"event": "start"}, verdict=verdict, request=request, guessed="set")
    case, history, events = bench.case, bench.case.history, bench.case.context.log
    steps.annotate_assumptions.assert_called_once_with(case, request, {"set": verdict}, make_checker)
    steps.add_user_rules.assert_called_once_with(results, {"set": ANY}, {"set": verdict}, asked=bool(consistency))
    steps.add_user_reports.assert_called_once_with(results, {"set": ANY})
    steps.annotate_failed_writes.assert_called_once_with(history, verdict.anomalies)
    steps.describe_guess.assert_called_once_with(case, request, results, make_checker)
    steps.annotate_causes.assert_called_once_with(case.timeline, ["n1", "n2"], results, bench.folder / "logs", ANY)
    assert list(steps.annotate_causes.call_args.args[-1]) == [verdict]
    steps.add_run_facts.assert_called_once_with(results, events, bench.folder, case.timeline.polls)
    steps.add_inside_gaps.assert_called_once_with(results)
    steps.add_fault_costs.assert_called_once_with(case, results)
    steps.select_fixes.assert_called_once_with(case, results)
    steps.match_known_finding.assert_called_once_with(bench.plan, results)
    steps.annotate_statements.assert_called_once_with(history, events, results)
    assert [results.guess, results.fixes, results.known] == [
        step.return_value for step in (steps.describe_guess, steps.select_fixes, steps.match_known_finding)
    ]


def test_the_first_event_of_each_kind_describes_a_run(bench, monkeypatch):
    monkeypatch.setattr(run_settings, "read_node_labels", lambda events: {"n1": f"{len(events)} events"})
    monkeypatch.setattr(run_settings, "read_services", lambda events: {"db": f"{len(events)} events"})
    wait = {"how": "reads", "waited_s": 3, "limit_s": 9, "ended": "in-sync"}
    results = bench.check_run(
        {"event": "convergence", "keys": 1},
        {"event": "convergence", "keys": 2},
        {"event": "final-reads", **wait},
        {"event": "versions", "nodes": {"n1": "7.2"}},
        {"event": "proved", "type": "lost"},
    )
    assert (results.convergence, results.final_reads, results.versions) == ({"keys": 1}, wait, {"n1": "7.2"})
    assert (results.nodes, results.services) == ({"n1": "5 events"}, {"db": "5 events"})
    assert (results.notes, bench.steps.match_known_finding.called) == (["the run stopped at its first violation: lost"], False)
    assert bench.check_run().versions == {}


@pytest.mark.parametrize(
    ("plan", "events", "tested"),
    [
        ({}, [], {}),
        ({}, [{"event": "nodes", "nodes": ["n1", "n2"]}], {}),
        ({}, [{"event": "nodes", "nodes": ["n1", "n2", "n3"]}], {"nodes": 3, "serving": 2}),
        ({}, [{"event": "shards", "shards": []}], {"sharded": True}),
        ({}, [{"event": "other-workloads", "names": ["bank"]}], {"other_workloads": ["bank"]}),
        ({"via": "proxy"}, [], {"via": "proxy"}),
        ({"promised": "strong"}, [], {"promised": "strong"}),
        ({"promised": "strong"}, [{"event": "promised", "model": model} for model in "abc"], {"promised": "c"}),
        ({"promised": "strong"}, [{"event": "promised", "model": ""}], {}),
        ({}, [{"event": "overrides", "settings": ["fsync=off"]}], {"overrides": ["fsync=off"]}),
        ({}, [{"event": "overrides", "settings": [], "own": ["fsync=on"]}], {"overrides": [], "own": ["fsync=on"]}),
        ({"consistency": "causal"}, [], {"consistency": "causal"}),
        ({"target": "mine.py:Store"}, [], {"target": "named"}),
    ],
)
def test_the_results_of_a_run_say_what_it_tested(bench, plan, events, tested):
    bench.plan = Plan(**{"target": "store"} | plan)
    results = bench.check_run(*events, history=build(WRITE, header={"target": "named"}))
    assert (results.tested, results.incomplete) == ({"target": "store", "nodes": 2} | tested, [])


def test_the_model_that_was_asked_for_replaces_that_of_the_plan(bench):
    bench.plan = Plan("mine.py:Store", consistency="causal")
    results = bench.check_run(request=CheckRequest(consistency="strong"), history=build(WRITE, header={"target": ""}))
    assert results.tested == {"target": "mine.py:Store", "nodes": 2, "consistency": "strong"}


@pytest.mark.parametrize(("lasted_s", "seconds"), [(0, None), (0.54, 0.5), (8.94, 8.9), (9, None)])
def test_a_run_that_ended_over_a_second_early_is_given_with_its_real_length(bench, lasted_s, seconds):
    phases = [Phase("healthy", 0, 2 * S), Phase("fault", 2 * S, 2 * S + round(lasted_s * S))]
    assert bench.check_run(phases=phases).tested.get("seconds") == seconds


@pytest.mark.parametrize(
    ("verdict", "unfinished", "has_error", "valid"),
    [(None, True, True, "unknown"), (None, False, True, True), (None, True, False, True), (lose(), True, True, False)],
)
def test_an_unfinished_run_that_left_an_error_is_not_valid(bench, monkeypatch, verdict, unfinished, has_error, valid):
    monkeypatch.setattr(CheckContext, "unfinished", unfinished)
    if has_error:
        (bench.folder / ERROR_FILE).write_text("the disk is full")
    results = bench.check_run(verdict=verdict)
    assert results.valid == valid
    assert (Reason("cut-short", "the run was cut short", "the disk is full") in results.reasons) is (valid == "unknown")


@pytest.mark.parametrize(
    ("route", "has_arrays", "decoded", "note"),
    [
        ("it is small", False, "before", "general path: it is small"),
        ("read at once", True, "never", "fast path: read at once"),
        ("Python read it", True, "never", "partly fast path: Python read it; the checkers used arrays"),
        ("read at once", True, "before", "partly fast path: read at once; some steps needed every operation as a Python object"),
        ("read at once", True, "by checkers", "partly fast path: read at once; set needed every operation as a Python object"),
    ],
)
def test_a_note_says_on_request_which_path_the_check_took(bench, monkeypatch, route, has_arrays, decoded, note):
    history = build(WRITE)
    history.route, history.txns = route, "arrays" if has_arrays else None
    monkeypatch.setattr(History, "is_decoded", decoded == "before")
    monkeypatch.setattr(nothing_observed, "has_observations", lambda *arguments, **options: True)

    def check(checker, history, context):
        monkeypatch.setattr(History, "is_decoded", decoded != "never")
        return Verdict(True, facts={"ops": 1})

    results = bench.check(bench.add("set", check=check), bench.add("other"), history=history, request=CheckRequest(notes_route=True))
    assert (results.notes, results.checkers["set"]) == ([note, "no overlap"], {"valid": True, "facts": {"ops": 1}})


def make_option(doc):
    return MagicMock(doc=doc, default="declared")


def test_a_checker_gets_the_users_options_before_those_of_its_spec_and_its_defaults(bench):
    def remember(self, needed, given, failed_cas="own", optional="own", of_spec="own"):
        self.got = needed, given, failed_cas, optional, of_spec

    options = {name: make_option("") for name in ("needed", "given", "failed_cas", "optional")}
    bench.add("set", options=options, __init__=remember)
    spec = CheckerSpec("set", {"given": "spec", "of_spec": "spec"})
    assert make_checker(spec, CheckRequest()).got == ("declared", "spec", "own", "own", "spec")
    request = CheckRequest(failed_cas="observes", options={"given": "user", "of_spec": "user"})
    assert make_checker(spec, request).got == ("declared", "user", "observes", "own", "spec")
    options["given"].check.assert_called_once_with("given", "user")


@pytest.mark.parametrize(("names", "available"), [("", "none"), ("dc", "c: about c; d: about d")])
def test_an_option_that_no_deciding_checker_has_is_refused(bench, names, available):
    specs = [bench.add("set", options={name: make_option(f"about {name}") for name in names})]
    specs.append(bench.add("lag", informs=True, options={"a": make_option("")}))
    with pytest.raises(UsageError) as raised:
        bench.check(*specs, request=CheckRequest(options={"b": 1, "a": 1}))
    assert (raised.value.seen, raised.value.way_out) == ("no checker of this history has an option 'a'", f"available: {available}")


@pytest.mark.parametrize(("is_builtin", "checked"), [(True, ["set", "other"]), (False, ["set"])])
def test_only_builtin_checkers_run_ahead_and_decide_only_if_there_are_no_others(bench, monkeypatch, is_builtin, checked):
    monkeypatch.setattr(checking, "check_soonest", soonest := MagicMock(return_value=("case", "results")))
    case = bench.make_case(bench.add("set"), bench.add("other", is_builtin=is_builtin))
    assert read_and_check(bench.folder, CheckRequest(order="lines", budget=Budget(5, 70))) == ("case", "results")
    results = soonest.call_args.kwargs["precheck"](case)
    assert (bench.batches[0], results and results.valid) == (([(name, True) for name in checked], 5, 70), True if is_builtin else None)
    for check in (check_run, check_path):
        soonest.return_value = (case, "results")
        check(bench.folder / "history.jsonl", CheckRequest(order="lines"), has_idle_core=False)
        assert (soonest.call_args.args[0], soonest.call_args.kwargs["precheck"]) == (bench.folder / "history.jsonl", None)
        check(bench.folder / "history.jsonl", CheckRequest(order="lines"))
        assert soonest.call_args.kwargs["precheck"] is not None


@pytest.mark.parametrize(
    ("error", "text"),
    [
        (UsageError("no model", way_out="name one"), "no model.\nhint: name one."),
        (OSError(13, "Permission denied"), "{} cannot be read: Permission denied.\nhint: give a run's folder or a history file."),
    ],
)
def test_a_path_that_cannot_be_checked_has_an_error_and_no_verdict(monkeypatch, tmp_path, error, text):
    monkeypatch.setattr(checking, "identify_run", MagicMock(side_effect=error))
    results = check_path(tmp_path, CheckRequest())
    assert (results.path, results.valid, results.error) == (str(tmp_path), None, text.format(tmp_path))


def test_a_sweep_is_checked_only_against_its_own_rules(monkeypatch, tmp_path):
    monkeypatch.setattr(checking, "identify_run", {tmp_path: CRASH_SWEEP}.get)
    monkeypatch.setattr(verdict, "check_sweep", lambda path, check: SimpleNamespace(path=path, check=check))
    allowed = CheckRequest(budget=Budget(1, 1), allow_code=True, notes_route=True)
    case, sweep = check_run(tmp_path, allowed, has_idle_core=False)
    assert (case, sweep.path, sweep.check.func) == (None, tmp_path, check_path)
    assert sweep.check.keywords == {"request": allowed, "has_idle_core": False}
    for request in (CheckRequest("set"), CheckRequest(options={"a": 1})):
        assert check_path(tmp_path, request).error == (
            f"{tmp_path} is {CRASH_SWEEP.title}, which is checked only against its own rules.\n"
            "hint: leave out the options that choose a model, a format or a checker's settings."
        )
