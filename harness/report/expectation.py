"""Says what was expected of the system, who chose that, and what qualifies an invalid verdict."""

from __future__ import annotations

from splitbrain.harness.core.settings.registry import collect_declarations, is_registered
from splitbrain.harness.core.verdicts.verdict import LAST_READS_ONLY
from splitbrain.harness.report.advice import RUN_CHECKERS
from splitbrain.harness.report.maelstrom_terms import describe_model_source
from splitbrain.harness.report.meanings import CHECKER_RULES, WORKLOAD_RULES, describe_model
from splitbrain.harness.store.results import Results


def format_model(model: str) -> str:
    """Return a model's name with its description, as in `serializable: transactions behave as if run one at a time, in some order`."""
    clause = describe_model(model) or describe_model(model.removeprefix("strong-"))
    return f"{model}: {clause}" if clause else model


def describe_expected(results: Results) -> str:
    """Describe the model that was checked, in the workload's terms if it has a rule of its own, and where the model comes from."""
    workload = results.tested.get("workload") or ("total-queue" if "total-queue" in results.checkers else "")
    rule = WORKLOAD_RULES.get(workload) if results.expected == "linearizable" else None
    relation = "which linearizability implies" if results.valid is not False and describe_checked(results) else "checked as linearizable"
    text = f"{rule} ({relation})" if rule else format_model(results.expected)
    if "log" in results.checkers:
        text = CHECKER_RULES["log"]
    chosen = results.tested.get("consistency")
    promised = results.tested.get("promised")
    if chosen:
        other = f"; with these options the target promises {promised}" if promised and promised != results.expected else ""
        return f"{text} ({describe_model_source(results)}{other})"
    return f"{text} (promised by the target with these options)" if promised and promised == results.expected else text


def describe_failure(results: Results) -> str:
    """Say what qualifies an invalid verdict: the model was more than the target promises, or the user must confirm something. Else ""."""
    phrases = []
    if results.tested.get("consistency") and (promised := results.tested.get("promised")):
        if _still_holds(promised, results):
            phrases.append(f"the system kept its promise ({promised}), but --consistency asked for more")
        elif promised not in (results.expected, *results.not_):
            phrases.append(f"checked against {results.expected} (--consistency), not against the promised {promised}")
    violations = [anomaly for anomaly in results.anomalies if not anomaly.allowed]
    if violations and all(anomaly.rests_on or anomaly.failed for anomaly in violations):
        has_assumption = all(anomaly.rests_on for anomaly in violations)
        condition = "the assumption below holds" if has_assumption else "the writes recorded as failed really failed"
        phrases.append(f"this is a violation if {condition}")
    return "; ".join(phrases)


def _still_holds(model: str, results: Results) -> bool:
    """Return True if the check found this model, or its real-time form, to hold."""
    return model in results.holds or f"strong-{model}" in results.holds


def describe_checked(results: Results) -> str:
    """Return the checkers' own rules if the model's name would claim more than was checked, or else ""."""
    names = [name for name in results.checkers if name not in RUN_CHECKERS and name not in collect_declarations("checkers", "RUNS")]
    if results.holds or results.rules or not names or not CHECKER_RULES.keys() >= {*names}:
        return ""
    return " or ".join(f'the rule "{_get_rule(name, results)}"' for name in names)


def _get_rule(checker: str, results: Results) -> str:
    """Return what a checker has tested. That of sets finds stale reads too, if the model forbids them and all reads were checked."""
    if checker != "set-full":
        return CHECKER_RULES[checker]
    if LAST_READS_ONLY in results.checkers[checker].get("codes", ()):
        return f"{CHECKER_RULES[checker]} in the last reads"
    return WORKLOAD_RULES["set"] if results.expected in ("linearizable", "strict-serializable") else CHECKER_RULES[checker]


def hint_at_options(results: Results) -> str:
    """Return a suffix with the command that lists a built-in target's defaults, if the run used only those."""
    target = str(results.tested.get("target"))
    uses_defaults = not results.tested.get("options") and "overrides" not in results.tested
    return f" (`splitbrain show {target}` lists the options)" if uses_defaults and is_registered("targets", target) else ""
