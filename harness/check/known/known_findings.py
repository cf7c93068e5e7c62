"""Matches a run to a known finding: the same system and settings, faults of the same kinds, and the same anomalies.

Whoever reads that data was lost asks next what to change. For many settings of real systems, the answer is known and was tried. Each known
finding (findings.py) has two command lines: `risky` shows the anomaly, and `safe`, the *control*, is the same test with a safer setting and
stays valid.
"""

from __future__ import annotations

import shlex
import tomllib
from collections.abc import Collection, Mapping, Sequence
from functools import cache
from itertools import pairwise
from pathlib import Path
from typing import TYPE_CHECKING, Any

from splitbrain.harness.core.decisions.system_files import has_toml_suffix
from splitbrain.harness.core.errors import SplitbrainError
from splitbrain.harness.core.protocols.varied_sql import SQL
from splitbrain.harness.core.secrets.masking import mask_option
from splitbrain.harness.core.settings.client_arguments import ARGUMENTS, hide_seals
from splitbrain.harness.core.settings.registry import find
from splitbrain.harness.core.verdicts.verdict import Known
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.results import Results

if TYPE_CHECKING:
    from splitbrain.harness.check.known.findings import Finding

TYPES_SPANNING_CAUSE = ("lost-write", "nonlinearizable")  # anomalies whose ops begin before their cause and end after it
OBSERVING_OPTIONS = frozenset({"log_level"})  # a schedule may need them, but the bug does not
MULTI_NODE_FACTS = ("some", "replica")  # key facts that a single node cannot show


def match_known_finding(plan: Plan, results: Results) -> Known | None:
    """Return the known finding that matches the most settings of this run, or None."""
    if plan.attach:  # the plan does not have the settings of an attached system
        return None
    exercised: set[str] = {kind for kind, facts in (results.coverage.get("faults") or {}).items() if facts["exercised"]}
    best: tuple[int, Known] | None = None
    for finding in _read_shipped_findings():
        if not set(finding.finds) <= set(results.counts) or not _has_settings(plan, finding):
            continue
        risky, safe = RunArguments(finding.risky), RunArguments(finding.safe)
        kinds = risky.list_fault_kinds()
        # If the finding's faults did not cause this run's anomalies, it applies only if it has a description `without_faults`.
        caused_by_faults = not kinds or (kinds <= exercised and _coincides_with_faults(results, finding.finds, kinds))
        about = finding.about if caused_by_faults else finding.without_faults
        # The advice is the target options in which the control differs, with the control's values.
        changed = {name for name, _ in {*risky.options.items()} ^ {*safe.options.items()}}
        safer_options = {name: safe.options.get(name) or _get_option_default(plan.target, name) for name in sorted(changed)}
        if _contradicts_fixes(finding, changed, results):
            continue
        # Prefer the most specific finding: the one that sets the most options.
        if about and safer_options and (best is None or len(risky.options) > best[0]):
            replay = _build_replay_args(finding, safer_options) if _is_same_test(plan, results, finding) else []
            control = _build_control_args(plan, finding, safer_options)
            known = Known(finding.name, about, safer_options, finding.source, replay, control, list(finding.finds))
            known.besides = _list_other_differences(finding)
            if _has_other_values(safer_options, results):  # the verdict must not suggest two values for one setting
                known.replay, known.control = [], []
            best = len(risky.options), known
    return best[1] if best is not None else None


@cache
def _read_shipped_findings() -> Sequence[Finding]:
    from splitbrain.harness.check.known.findings import read_findings  # lazy, since most verdicts are valid

    return read_findings(find("findings", "shipped"))


def _contradicts_fixes(finding: Finding, changed: Collection[str], results: Results) -> bool:
    """Return whether the evidence blames other settings for the lost writes or stale reads than the finding does."""
    if not results.fixes or set(finding.finds).isdisjoint(TYPES_SPANNING_CAUSE):
        return False
    blamed = {_split_assignment(option)[0] for fix in results.fixes for option in fix.options}
    return blamed.isdisjoint(changed)


def _has_other_values(options: Mapping[str, str], results: Results) -> bool:
    """Return whether a fix gives one of these options another value. A control may use a weaker one, which suffices for its faults."""
    assignments = (_split_assignment(option) for fix in results.fixes for option in fix.options)
    return any(options.get(name, value) != value for name, value in assignments)


def _has_settings(plan: Plan, finding: Finding) -> bool:
    """Return whether the run has the finding's system, workload and settings, and enough nodes for it."""
    risky, safe = RunArguments(finding.risky), RunArguments(finding.safe)
    if (risky.target, risky.workload or plan.workload) != (plan.target, plan.workload):
        return False
    settings = {name: str(value) for name, value in plan.target_options.items()}
    return (
        all(settings.get(name) == risky.options.get(name) for name in {*risky.options, *safe.options} - OBSERVING_OPTIONS)
        and risky.nodes <= plan.nodes
        and (plan.nodes > 1 or finding.facts.node not in MULTI_NODE_FACTS)
        and not any(_is_off(plan.workload_options.get(name)) and not _is_off(value) for name, value in risky.load.items())
    )


def _coincides_with_faults(results: Results, types: Collection[str], kinds: Collection[str]) -> bool:
    """Return whether at least half of the violations have a fault of these kinds among their candidates."""
    staleness = (results.checkers.get("staleness") or {}).get("facts") or {}
    if "nonlinearizable" in types and (stale_reads := staleness.get("behind")):  # it counts all stale reads, not only the reported ones
        counts_during_faults = [counts["behind"] for name, counts in (staleness.get("faults") or {}).items() if name in kinds]
        return bool(2 * sum(counts_during_faults) >= stale_reads)
    if "lost-write" in types and (losses := [loss for at_end in results.at_end for loss in at_end.lost]):
        explained = [loss for loss in losses if not set(kinds).isdisjoint(loss.happened.kinds)]
        return 2 * sum(loss.count for loss in explained) >= sum(loss.count for loss in losses)
    anomalies = [anomaly for anomaly in results.anomalies if anomaly.type in types and anomaly.type in TYPES_SPANNING_CAUSE]
    if anomalies:
        return 2 * sum(any(fault.partition(" ")[0] in kinds for fault in anomaly.faults) for anomaly in anomalies) >= len(anomalies)
    if (example := results.example) is None:
        return True
    # Other anomalies may show long after their fault, so it need only have begun.
    is_too_late = example.type in types and not set(kinds).isdisjoint(example.later_kinds)
    return not is_too_late and 2 * example.before <= example.of


def _is_same_test(plan: Plan, results: Results, finding: Finding) -> bool:
    """Return whether the run is the finding's own test, apart from its faults, seed, length and rate.

    A setting that helps on three nodes may not help on five, or for a stronger model. Other faults are no reason to suggest the control
    instead of a replay: a test that leaves out the run's faults cannot show that the setting withstands them.
    """
    risky, steady = RunArguments(finding.risky), RunArguments(f"run {finding.system} {finding.steady}")
    extra_options = summarize_settings(plan)["options"].keys() - {*risky.options, *steady.options, "T", SQL}
    return (
        not extra_options
        and not results.coverage.get("commands")  # a replay does not run them without a further option
        and plan.nodes == int(risky.get_value("--nodes") or Plan("").nodes)
        and plan.consistency == risky.get_value("--consistency")
        and _has_same_load(plan, risky)
    )


def _has_same_load(plan: Plan, risky: RunArguments) -> bool:
    """Return whether the workload has the finding's options. A stored plan also lists those that the target sets by itself."""
    from splitbrain.harness.core.decisions.target_loading import load_target_class

    try:
        defaults = load_target_class(risky.target).workload_options.get(plan.workload, {})
    except SplitbrainError:  # a file that is no longer there
        defaults = {}

    def complete(options: Mapping[str, Any]) -> dict[str, str]:
        return {name: str(value).lower() for name, value in {**defaults, **options}.items()}

    return complete(plan.workload_options) == complete(risky.load)


def _build_replay_args(finding: Finding, safer_options: Mapping[str, str]) -> list[str]:
    """Return the arguments in which the control differs from the finding's test."""
    words = [word for name, value in safer_options.items() for word in ("-o", f"{name}={value}")]
    return [*words, *shlex.split(finding.steady), *_list_other_differences(finding)]


def _list_other_differences(finding: Finding) -> list[str]:
    """Return the control's --nodes and --consistency, where they differ from those of the finding's test."""
    risky, safe = RunArguments(finding.risky), RunArguments(finding.safe)
    words: list[str] = []
    for option, value in (("--nodes", safe.get_value("--nodes")), ("--consistency", safe.get_value("--consistency") or finding.held_to)):
        words += [option, value] if value and value != risky.get_value(option) else []
    return words


def _build_control_args(plan: Plan, finding: Finding, safer_options: Mapping[str, str]) -> list[str]:
    """Return the control's command line. It uses the local cluster if the run did, since its user may have no Docker."""
    words = ["run", *finding.words("safe")]
    if plan.cluster == "local" and "--cluster" in words:
        position = words.index("--cluster")
        del words[position : position + 2]
    for name, value in safer_options.items():
        if value and f"{name}={value}" not in words:  # it is the default, but the command must show the fix
            words += ["-o", f"{name}={value}"]
    return words


def _is_off(value: Any) -> bool:
    """Return whether the value of a workload option turns its operations off."""
    return str(value).lower() in ("0", "0.0", "false")


def _get_option_default(target: str, option: str) -> str:
    """Return the default of a target's option as text, or "" if it is unknown."""
    from splitbrain.harness.core.decisions.target_loading import load_target_class
    from splitbrain.harness.core.protocols.target import get_declared_options

    if has_toml_suffix(target):  # the file may have changed since the run
        return ""
    try:
        declared = get_declared_options(load_target_class(target))
    except SplitbrainError:  # a file that is no longer there
        return ""
    default = declared[option].default if option in declared else ""
    return str(default).lower() if isinstance(default, bool) else str(default)


def summarize_settings(plan: Plan) -> dict[str, Any]:
    """Summarize what a run tested, for its verdict. Options that have their default or come from `env:` are left out."""
    options_set = {
        name: value
        for name, value in plan.target_options.items()
        if value not in ("", None) and not str(value).startswith("env:") and str(value) != _get_option_default(plan.target, name)
    }
    path, options = Path(plan.target), mask_option(options_set)
    if ARGUMENTS in options:
        options[ARGUMENTS] = hide_seals(str(options[ARGUMENTS]))
    target = path.stem if has_toml_suffix(plan.target) else path.name
    urls = {"urls": list(plan.attach.urls)} if plan.urls else {}
    return {"target": target, "workload": plan.workload, "nodes": plan.nodes, "options": options, "seconds": plan.time_limit, **urls}


class RunArguments:
    """The parts of a command line `run TARGET ...` that matter here. `options` holds those of `-o`, and `load` those of `-w`."""

    def __init__(self, line: str) -> None:
        words = shlex.split(line)
        pairs = list(pairwise(words))
        self.target = words[1]
        self.options = dict(_split_assignment(value) for option, value in pairs if option == "-o")
        self.load = dict(_split_assignment(value) for option, value in pairs if option == "-w")
        self._last = dict(pairs)
        self.workload, self.nodes = self._last.get("--workload", ""), int(self._last.get("--nodes", 1))

    def get_value(self, option: str) -> str:
        """Return the value of an option, or "" if it is not given."""
        return self._last.get(option, "")

    def list_fault_kinds(self) -> set[str]:
        """Return the kinds of fault that the command injects."""
        kinds = set(filter(None, self._last.get("--nemesis", "").split(",")))
        if name := self._last.get("--schedule", ""):
            kinds |= {str(line.get("fault")) for line in _read_schedule_lines(name)}
        return kinds


def _split_assignment(text: str) -> tuple[str, str]:
    name, _, value = text.partition("=")
    return name, value


def _read_schedule_lines(schedule: str) -> Sequence[Mapping[str, Any]]:
    try:
        document = tomllib.loads(Path(find("schedules", "named")(schedule)).read_text())
    except (SplitbrainError, OSError, tomllib.TOMLDecodeError):
        return [{"fault": schedule}]  # a kind that no run has exercised, so nothing matches
    lines: Sequence[Mapping[str, Any]] = document.get("line") or ()
    return lines
