"""Loads the case to check: the history of a run or file, the checkers of its workload or of `--as`, and their context.

`check`, `run`, `explain` and `--minimize` share this. It reads only the run's folder (plan.toml, history.jsonl, events.jsonl), so no
cluster is needed.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from types import MappingProxyType
from typing import Any, NamedTuple, NoReturn

from splitbrain.harness.check.interface.inside import read_inside
from splitbrain.harness.check.interface.protocol import CheckContext, Model, Phase, known_models
from splitbrain.harness.check.timeline.node_changes import list_remaining_servers
from splitbrain.harness.check.timeline.timeline import Timeline
from splitbrain.harness.core.decisions.behind import list_application_nodes
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.events.cluster import Nodes
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.faults import FaultsRequested
from splitbrain.harness.core.events.recovery import FinalReadsCut
from splitbrain.harness.core.events.run import PhaseBegan
from splitbrain.harness.core.events.subject import Overwrites, Promised
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec, Require
from splitbrain.harness.core.protocols.target import node_names
from splitbrain.harness.core.protocols.workload import Workload
from splitbrain.harness.core.settings import defaults
from splitbrain.harness.core.settings.durations import LIMITS, name_limit_option, parse_limit
from splitbrain.harness.core.settings.registry import ALLOW_CODE, collect_declarations, describe_code, find, is_registered, split_file
from splitbrain.harness.history.history import History
from splitbrain.harness.store.events import read_events
from splitbrain.harness.store.logs import RunLogs, ServiceLines

ALL_MODELS_HINT = "`splitbrain list models` lists the models; for your own, use --as FILE.py:Class"
WITHOUT_PLAN = "this file lacks the plan and the events of its run"
MAX_NODES = 100  # a node has a fixed address in a network of 254
AVAILABILITY = "availability"
STATS = CheckerSpec("stats")  # counts operations; runs for every history


class Budget(NamedTuple):
    """The limits of each checker: seconds of wall time, MB of memory besides the history."""

    timeout_s: float = defaults.CHECK_TIMEOUT
    memory_mb: int = defaults.CHECK_MEMORY_MB


class CheckRequest(NamedTuple):
    """The user's options for checking a path. Empty fields are derived from the path.

    as_model        the kind of history (`--as`), such as "queue", or a user's FILE.py:Class
    consistency     the consistency model to check against
    failed_cas      what a failed compare-and-set says: "nothing", or that it "observes" another value
    require_faults  the option --require-faults, passed on in `CheckContext`
    order           what shows real time in a file: its "lines", its "times", or "both", which must then give the same verdict
    renamed         the operations to check under another name, each as OLD=NEW
    skipped         the names of the operations to leave out
    max_outage      the option --max-outage, which replaces a run's own; likewise `max_latency` and `max_loss`
    """

    as_model: str = ""
    format: str = "auto"
    consistency: str = ""
    budget: Budget = Budget()
    failed_cas: str = "nothing"
    require_faults: bool = False
    options: Mapping[str, Any] = MappingProxyType({})  # the checkers' options, from `-o`
    allow_code: bool = False  # allow importing code that is named by a run recorded elsewhere
    notes_route: bool = False  # add a note on whether the check took the fast path, and why
    order: str = "both"
    renamed: tuple[str, ...] = ()
    skipped: tuple[str, ...] = ()
    max_outage: str = ""
    max_latency: str = ""
    max_loss: str = ""

    @property
    def limits(self) -> dict[str, str]:
        """The limits on the cost of a fault that are set, by name."""
        values = (self.max_outage, self.max_latency, self.max_loss)
        return {name: value for name, value in zip(LIMITS, values, strict=True) if value}

    @property
    def duration_limit(self) -> str:
        """The name of an option that bounds a duration, or "" if none is set."""
        limits = {"--max-outage": self.max_outage, "--max-latency": self.max_latency, "max_seconds": "max_seconds" in self.options}
        return next((name for name, is_set in limits.items() if is_set), "")

    @property
    def rewrites(self) -> bool:
        """Whether it has options that apply only to a history file."""
        return self.order != "both" or bool(self.renamed or self.skipped)


class Case(NamedTuple):
    """A history with everything needed to check it. `path` is as the user gave it, and `specs` names the checkers and their options."""

    path: str
    history: History
    specs: Sequence[CheckerSpec]
    context: CheckContext
    seed: int | None = None
    complete: bool = True  # False if `specs` may lack some of the run's checkers
    guessed: str = ""  # the model, if it was inferred from the operations
    unsettled_keys: Sequence[Any] = ()  # the objects whose skipped init has an unknown outcome (op_names.py)

    @property
    def timeline(self) -> Timeline:
        """Its faults, primaries and node states."""
        return self.context.get_timeline(self.history)

    def clients_only(self) -> Case:
        """Return a copy that checks only what clients observed, without the checkers that every run has or that only add statistics."""
        run_checkers = collect_declarations("checkers", "RUNS")
        return self._replace(specs=[spec for spec in self.specs if spec.name not in run_checkers and not spec.informs])


def is_builtin_check(checker: object, spec: CheckerSpec, request: CheckRequest) -> bool:
    """Return whether a check involves no code of a user or of another package."""
    own_model = "model" in request.options or ".py" in str(spec.options)
    return type(checker).__module__.startswith("splitbrain.checkers.") and not own_model


def read_case(path: Path, request: CheckRequest) -> Case:
    """Load a run's folder according to its plan, or any other path as a history file. Raise SplitbrainError or OSError."""
    if (path / "plan.toml").is_file() and not request.as_model:
        if request.rewrites:
            hint = f"leave them out, or check only its operations: {path / 'history.jsonl'}"
            raise UsageError(f"{path} is a run, to which --order, --rename and --skip do not apply", way_out=hint)
        return _read_run_case(path, request)
    is_of_run = path.name == "history.jsonl" and path.with_name("plan.toml").is_file()
    if is_of_run and not request.as_model and request.format == "auto" and not request.rewrites:
        # Only the plan says what the system promised. If it cannot be used, the verdict says that it is about the operations alone.
        with suppress(UsageError):
            return _read_run_case(path.parent, request)
    case = _read_file_case(path, request)
    if limit := request.duration_limit:
        from splitbrain.harness.history.time_units import require_certain_unit

        require_certain_unit(case.path, case.history, limit)
    return _add_limits(case, request) if request.limits else case


def _add_limits(case: Case, request: CheckRequest) -> Case:
    """Return a history file's case with the limits, and the availability checker if they need it."""
    for name, value in request.limits.items():
        _check_file_limit(case, name, value)
    case.context.max_outage, case.context.max_latency, case.context.max_loss = request.max_outage, request.max_latency, request.max_loss
    if not request.max_outage and not request.max_latency:
        return case
    case.history.note_interpretation("outages are as the clients saw them: a history file does not show whether the test itself stalled")
    return case._replace(specs=[*case.specs, CheckerSpec(AVAILABILITY)])


def _check_file_limit(case: Case, name: str, value: str) -> None:
    """Raise UsageError if a limit cannot apply to a history file."""
    option = name_limit_option(name)
    history = case.history
    if "run" in history.header:
        problem = f"{option} needs this run's record of its events, and {case.path} is checked as a plain history"
        raise UsageError(problem, way_out=f"give the run's folder without --as, or leave {option} out")
    if parse_limit(name, value, 1.0) != parse_limit(name, value, 2.0):
        raise UsageError(f"{case.path} has no failover time T", way_out=f"give the limit in seconds, such as {option} 10s")
    if history.by_sessions or not any(op.time for op in history.ops):
        raise UsageError(f"{case.path} has no times to apply {option} to", way_out=f"check Jepsen's history.edn, or leave {option} out")


def _read_file(path: Path, request: CheckRequest) -> History:
    """Read a history file, even one that is out of order if the user has said which order counts."""
    from splitbrain.harness.history.raw_ops import OrderError, accept_any_order
    from splitbrain.harness.history.read import read_history

    if request.order == "both":
        return read_history(path, request.format)
    history = None
    if path.is_file() or path.is_dir():  # a pipe cannot be read twice
        with suppress(OrderError):
            history = read_history(path, request.format)
    if history is None:
        with accept_any_order():  # arrays would decode their ops after this block
            history = read_history(path, request.format, every_op=True)
    if request.order == "times" and len(history) and not (history.ops[-1].time or any(op.time for op in history.ops)):
        raise UsageError(f"{path} has no times to sort it by", way_out="leave out --order times")
    return history


def _read_file_case(path: Path, request: CheckRequest) -> Case:
    from splitbrain.harness.check.interface.op_names import apply_suite_names, apply_user_names
    from splitbrain.harness.check.interface.placeholders import clear_keyed_placeholders
    from splitbrain.harness.check.jobs.infer import explain_read_only_history, infer_model, normalize_op_names
    from splitbrain.harness.history.arrays.reading import add_arrays

    history = _read_file(path, request)
    apply_user_names(history, dict(pair.split("=", 1) for pair in request.renamed), request.skipped)
    unsettled_keys = []
    if ".py" not in request.as_model:  # a user's model has its own names of operations
        is_standard = _has_standard_operations(request)
        if is_standard:
            unsettled_keys = apply_suite_names(history)
        normalize_op_names(history)
        if is_standard:
            clear_keyed_placeholders(history)
        add_arrays(history)
    name = request.as_model or infer_model(history)
    if ".py" in name and not request.as_model:  # never run code named by a history, which may be untrusted
        raise UsageError(
            f"{path}: its header names code as the model, {name!r}", way_out="review that file and, if you trust it, pass it with --as"
        )
    uncheckable_reason = "" if request.as_model else explain_read_only_history(history, name)
    # Nothing can be checked, so only count the operations.
    if uncheckable_reason or (not name and not any(op.is_client for op in history.ops)):
        stats = CheckerSpec("stats", {"unproved": uncheckable_reason} if uncheckable_reason else {})
        return Case(str(path), history, [stats], CheckContext(expected=request.consistency))
    model = _resolve_model(path, name) if name else _raise_unknown_model(path, history)
    # A history `by_sessions` knows only the order within each session, so its default model may be a weaker one.
    default = model.by_sessions if history.by_sessions and model.by_sessions else model.consistency
    expected = request.consistency or str(history.header.get("consistency") or default)
    guessed = "" if request.as_model or "model" in history.header else name
    if guessed and model.instead is not None:
        guessed = model.instead(history, expected) or guessed
        model = known_models()[guessed]
    if guessed and "run" in history.header and not request.consistency:
        history.note_interpretation(f"{WITHOUT_PLAN}, and was checked as {expected}: check the run's folder, or give --consistency")
    specs = model.specs(history.by_sessions, expected)
    context = CheckContext(expected=expected, is_printed=history.is_printed)
    return Case(str(path), history, [*specs, STATS], context, guessed=guessed, unsettled_keys=unsettled_keys)


def _has_standard_operations(request: CheckRequest) -> bool:
    """Return False if a user's or a plugin's model may have its own meaning for `init` or for the argument of a read."""
    if ".py" in str(request.options.get("model")):
        return False
    models = known_models()
    if request.as_model in models:
        return all(find("checkers", spec.name).__module__.startswith("splitbrain.checkers.") for spec in models[request.as_model].checkers)
    return not any("init" in model.own | model.words for model in models.values())


def _resolve_model(path: Path, name: str) -> Model:
    """Resolve `--as`: a registered name, or a user's model of an object or invariant, FILE.py:Class."""
    models = known_models()
    if ".py" in name:
        loaded = find("checkers", name, accept=_is_checker_or_model)
        if hasattr(loaded, "check"):
            return Model("", [CheckerSpec(name)])
        object_model = next(model for model in models.values() if model.takes_models)
        return Model(object_model.consistency, [CheckerSpec(spec.name, {**spec.options, "model": name}) for spec in object_model.checkers])
    if name not in models:
        if is_registered("checkers", name):
            find("checkers", name)  # raises the reason if its module could not be loaded
        from difflib import get_close_matches

        close_matches = get_close_matches(name, sorted(models), 1)
        suggestion = f"did you mean {close_matches[0]}? " if close_matches else ""
        raise UsageError(f"{path}: unknown model {name!r}", way_out=f"{suggestion}{ALL_MODELS_HINT}")
    return models[name]


def _is_checker_or_model(value: Any) -> bool:
    """Return whether a value is an invariant, a checker or an object model that is not abstract."""
    return (hasattr(value, "check") or hasattr(value, "step")) and not getattr(value, "__abstractmethods__", None)


def _raise_unknown_model(path: Path, history: History) -> NoReturn:
    """Raise UsageError because the ops do not determine the model, naming the models that fit."""
    from splitbrain.harness.check.interface.op_names import suggest_renaming
    from splitbrain.harness.check.jobs.infer import list_foreign_names, list_possible_models

    fs = sorted({op.f for op in history.ops[:5000] if op.is_client})
    shown_names = ", ".join(fs[:6]) + (", …" if len(fs) > 6 else "")
    if possible := list_possible_models(fs):
        message = f"{path}: its operations ({shown_names}) fit {'several models' if len(possible) > 1 else 'a model that must be named'}"
        raise UsageError(message, way_out=f"choose one with --as {' | '.join(possible)}; {ALL_MODELS_HINT}")
    if fs == [""]:
        raise UsageError(f"{path}: its operations have no function name", way_out='add a field f to each, such as "read", "write" or "txn"')
    hints = ["name one with --as MODEL", *map(suggest_renaming, list_foreign_names(fs)[:1]), ALL_MODELS_HINT]
    raise UsageError(f"{path}: no model matches its operations ({shown_names})", way_out="; ".join(hints))


def _read_run_case(folder: Path, request: CheckRequest) -> Case:
    from splitbrain.harness.check.jobs.row_checkers import list_row_checkers
    from splitbrain.harness.store.plan import is_recorded, locate_files, read_plan
    from splitbrain.harness.store.resolve import make_workload
    from splitbrain.harness.store.stored_checkers import load_target_checkers, reject_code_in_options

    plan = read_plan(folder / "plan.toml", request.allow_code, of_run=True)
    locate_files(plan, folder)
    events = read_events(folder / "events.jsonl")
    # What the running system promised overrides the plan (see promised.py).
    if promised := events.last(Promised):
        plan.promised = promised.model
    history = _read_run_history(folder)
    nodes = _get_serving_nodes(events) or node_names(min(plan.nodes, MAX_NODES))
    # the prefix of the run's keys; the folder may have been renamed
    run_id = str(history.header.get("run") or folder.name).rpartition("-")[2]
    workload = make_workload(plan, nodes, run_id)
    if request.consistency and (plan.expected or workload.model) != Workload.model:  # a weaker model's checker cannot decide another model
        plan.consistency = request.consistency
        workload = make_workload(plan, nodes, run_id)
    expected = request.consistency or plan.expected or workload.model
    requires = [] if plan.steps else workload.requires()  # a directed run has only the few ops of its script
    if plan.crash:  # it has only as much load as leads to its point
        requires = [require for require in requires if require.where == "final"]
    remaining = list_application_nodes(events) or list_remaining_servers(events) or nodes
    context = build_run_context(plan.require_faults or request.require_faults, events, remaining, requires, expected)
    context.logs = RunLogs(folder / "logs")
    context.service_lines = ServiceLines(folder / "logs", events)
    context.read_only |= frozenset(workload.read_only)
    context.max_outage = request.max_outage or plan.max_outage
    context.max_latency = request.max_latency or plan.max_latency
    context.max_loss = request.max_loss or plan.max_loss
    if (limits := plan.limits | request.limits) and (plan.steps or plan.crash):
        options = " and ".join(map(name_limit_option, limits))
        raise UsageError(f"{folder} has no continuous load to measure the cost of a fault by", way_out=f"leave {options} out")
    kinds = {"directed" if plan.steps else "load", *read_inside(folder, context)}
    run_checkers = [
        CheckerSpec(name) for name, runs in collect_declarations("checkers", "RUNS").items() if any(kind in runs for kind in kinds)
    ]
    if plan.crash:  # its load stops at the crash
        run_checkers = [spec for spec in run_checkers if spec.name != AVAILABILITY]
    run_checkers.sort(key=lambda spec: spec.name == AVAILABILITY)  # it must not delay the start of `coverage`, which takes longer
    run_checkers += list_row_checkers(plan, request.consistency)
    workload_specs = workload.judges()
    if expected == plan.promised and events.has(Overwrites):  # see `Promise.overwrites`
        workload_specs = [CheckerSpec(spec.name, {"overwrites": True}) if spec.name == "list-append" else spec for spec in workload_specs]
    target_specs = load_target_checkers(folder, plan, [*workload_specs, STATS, *run_checkers], request.allow_code)
    # None means that the target's code was not loaded. Its checkers may be missing, so the run must not pass as valid.
    stats = STATS if target_specs is not None else CheckerSpec(STATS.name, {"unproved": _explain_missing_target(plan.target)})
    specs = [*workload_specs, *(target_specs or ()), stats, *run_checkers]
    if not request.allow_code and not is_recorded(folder / "plan.toml"):
        reject_code_in_options(specs, plan)
    return Case(str(folder), history, specs, context, plan.seed, complete=target_specs is not None)


def _explain_missing_target(target: str) -> str:
    """Explain why a run of an earlier release, without a stored verdict, cannot be valid unless its target is loaded."""
    file = split_file(target)
    first_step = "copy that file into the current folder" if file and not Path(file[0]).is_file() else "review it"
    return f"its target may add checkers, and {describe_code(target)} was not executed; {first_step}, and if you trust it add {ALLOW_CODE}"


def read_recorded_case(folder: Path) -> Case:
    """Load what a run recorded, without checkers: enough to show a stored verdict. Raise SplitbrainError or OSError."""
    events = read_events(folder / "events.jsonl")
    return Case(
        str(folder), _read_run_history(folder), [], build_run_context(False, events, _get_serving_nodes(events), [], ""), complete=False
    )


def _read_run_history(folder: Path) -> History:
    from splitbrain.harness.history.read import read_history

    path = folder / "history.jsonl"
    if path.exists() and not path.is_file():  # a pipe, or a link to a device, would never end
        raise UsageError(f"{path} is not a regular file", way_out="give the folder of a complete run")
    return read_history(path)


def _get_serving_nodes(events: Events) -> list[str]:
    """Return the nodes that clients talked to at first."""
    if application := list_application_nodes(events):
        return application
    first = events.first(Nodes)
    return list(first.serving or first.nodes) if first else []


def build_run_context(
    require_faults: bool, events: Events, nodes: Sequence[str], requires: Sequence[Require], expected: str
) -> CheckContext:
    """Build the checkers' context from a run's events."""
    requests = [fields["faults"] for _, fields in events.select_with_fields(FaultsRequested)]  # as dicts, for users' checkers
    return CheckContext(
        expected=expected,
        nodes=list(nodes),
        phases=extract_phases(events),
        requires=list(requires),
        faults=requests[0] if requests else {},
        events=events.copy().for_users(),
        is_run=True,
        require_faults=require_faults,
    )


def extract_phases(events: Events) -> list[Phase]:
    """Return a run's phases with their times. The last one ends with the last event."""
    starts = [(event.phase, event.time) for event in events.select(PhaseBegan)]
    if events.has(FinalReadsCut):  # what those reads lack may only be late
        starts = [(name, start) for name, start in starts if name != "final"]
    last = max((event.time for event in events), default=0)
    ends = [*(start for _, start in starts[1:]), last][: len(starts)]  # a run may have been killed before its first event
    return [Phase(name, start, end) for (name, start), end in zip(starts, ends, strict=True)]
