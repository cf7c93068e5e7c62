"""Says what was expected of the system, who chose that, and what qualifies an invalid verdict."""

from __future__ import annotations

from splitbrain.harness.core.settings.registry import is_registered
from splitbrain.harness.report.maelstrom_terms import describe_model_source
from splitbrain.harness.report.meanings import WORKLOAD_RULES, describe_model
from splitbrain.harness.store.results import Results

# Whatever the model is called, a log's polls may be stale, and the sends of its transactions may interleave.
LOG_RULE = "no acknowledged record is lost, duplicated, skipped or reordered, and no aborted one is polled"


def format_model(model: str) -> str:
    """Return a model's name with its description, as in `serializable: transactions behave as if run one at a time, in some order`."""
    clause = describe_model(model) or describe_model(model.removeprefix("strong-"))
    return f"{model}: {clause}" if clause else model


def describe_expected(results: Results) -> str:
    """Describe the model that was checked, in the workload's terms if it has a rule of its own, and where the model comes from."""
    workload = results.tested.get("workload") or ("total-queue" if "total-queue" in results.checkers else "")
    rule = WORKLOAD_RULES.get(workload) if results.expected == "linearizable" else None
    text = f"{rule} (checked as linearizable)" if rule else format_model(results.expected)
    if "log" in results.checkers:
        text = LOG_RULE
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
    """Return the workload's own rule if the model's name would claim more than was checked, or else ""."""
    if "log" in results.checkers:
        return f'the rule "{LOG_RULE}"'
    is_any_order = results.expected == "linearizable" and "total-queue" in results.checkers
    return f'the rule "{WORKLOAD_RULES["total-queue"]}"' if is_any_order else ""


def hint_at_options(results: Results) -> str:
    """Return a suffix with the command that lists a built-in target's defaults, if the run used only those."""
    target = str(results.tested.get("target"))
    uses_defaults = not results.tested.get("options") and "overrides" not in results.tested
    return f" (`splitbrain show {target}` lists the options)" if uses_defaults and is_registered("targets", target) else ""
