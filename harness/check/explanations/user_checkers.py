"""Describes the findings of a user's checker in its own words, not in Splitbrain's anomaly names and consistency models.

A user's anomaly may share its name with a built-in one and mean something else, and a rule that names no consistency model says nothing
about any. The texts come from `MEANS` and `REPORT` in the checker's module. They are stored in the results, so showing them needs none of
the user's code.
"""

from __future__ import annotations

import sys
from collections.abc import Mapping

from splitbrain.harness.check.interface.protocol import Checker
from splitbrain.harness.core.protocols.workload import Workload
from splitbrain.harness.core.settings.registry import collect_declarations, is_registered
from splitbrain.harness.core.verdicts.verdict import Verdict
from splitbrain.harness.store.results import Results


def add_user_rules(results: Results, checkers: Mapping[str, Checker], verdicts: Mapping[str, Verdict], *, asked: bool) -> None:
    """Fill `rules` and `meanings`, and clear `expected` if no checker tested a model. `asked`: the user named the model."""
    user_checkers = {name: checker for name, checker in checkers.items() if not type(checker).__module__.startswith("splitbrain.")}
    for name, checker in user_checkers.items():
        results.rules.append(str(getattr(checker, "name", type(checker).__name__)))
        meanings = getattr(sys.modules.get(type(checker).__module__), "MEANS", None)
        for type_ in dict.fromkeys([*verdicts[name].counts, *(anomaly.type for anomaly in verdicts[name].anomalies)]):
            results.meanings[type_] = str(meanings.get(type_, "")) if isinstance(meanings, Mapping) else ""
    if not user_checkers or checkers.keys() - user_checkers.keys() - {"stats", *collect_declarations("checkers", "RUNS")}:
        return  # one of our checkers tested the model
    is_default_model = results.expected == Workload.model and not asked
    if not any(_tests_model(checker, verdicts[name], is_default_model) for name, checker in user_checkers.items()):
        results.expected = ""


def add_user_reports(results: Results, checkers: Mapping[str, Checker]) -> None:
    """Store the output of `REPORT` in a user's file, since reports cannot find that file by a registered name."""
    for name, checker in checkers.items():
        report = getattr(sys.modules.get(type(checker).__module__), "REPORT", None)
        if report is not None and not is_registered("checkers", name) and (facts := results.checkers[name].get("facts")):
            results.checkers[name]["report"] = [str(line) for line in report(facts, True)]


def _tests_model(checker: Checker, verdict: Verdict, is_default_model: bool) -> bool:
    """Return whether a user's checker tests a consistency model.

    It does if its verdict or its table `anomalies` names models. Without that table, it is assumed to if somebody chose the expected model.
    """
    if verdict.holds or verdict.not_models:
        return True
    anomalies = getattr(checker, "anomalies", None)
    return any(anomalies.values()) if isinstance(anomalies, Mapping) else not is_default_model
