"""Compares the sequential, causal and PRAM checkers with their definitions on one history."""

from typing import NamedTuple

from splitbrain.checkers.sequential import CausalRegister, PramRegister, SequentialRegister, verify_witness
from splitbrain.harness.check.interface.protocol import CheckContext
from testkit.checkers import oracle_memory as oracle

MODELS = ("sequential", "causal", "PRAM", "convergent")
MODELS_BY_KIND = {
    "unique": MODELS,
    "cas": MODELS,
    "duplicates": ("sequential", "PRAM"),
    "observing-cas": MODELS[:1],
    "crashing": MODELS[:1],
}


class Compared(NamedTuple):
    differences: list[str]
    ops: int
    invalid: dict[str, bool]
    crashed: bool
    unknown: dict[str, bool]


def checker(model, kind):
    options = {"register": "register" if kind in ("unique", "duplicates") else "cas-register"}
    options["failed_cas"] = "observes" if kind == "observing-cas" else "nothing"
    if model == "sequential":
        return SequentialRegister(**options)
    return PramRegister(**options) if model == "PRAM" else CausalRegister(one_order=model == "convergent", **options)


def by_definition(history, model, kind):
    if model == "sequential":
        return oracle.sequential(history, kind == "observing-cas")
    return oracle.converges(history) if model == "convergent" else oracle.views(history, model == "causal")


def compare(history, kind):
    """Return where the checkers differ from the oracle. `unknown` is allowed if values repeat or failed cas count as observations."""
    differences, invalid, unknown = [], {}, {}
    for model in MODELS_BY_KIND[kind]:
        verdict = checker(model, kind).check(history, CheckContext(expected=model))
        right = by_definition(history, model, kind)
        invalid[model] = not right
        unknown[model] = verdict.valid == "unknown"
        sees = any(call.outcome == "ok" and call.invoke.f != "write" for call in history.calls())
        sees |= kind == "observing-cas" and any(call.outcome == "fail" and call.invoke.f == "cas" for call in history.calls())
        unsure = model != "sequential" and kind != "unique"
        if verdict.valid == "unknown":
            if sees and not (unsure and "the writes that they saw are ambiguous" in verdict.reason):
                differences.append(f"{model}: unknown ({verdict.reason})")
        elif verdict.valid is not right:
            differences.append(f"{model}: verdict {verdict.valid}, by definition {right}")
        differences += [f"{model}: no proof: {a.message}" for a in verdict.anomalies if not verify_witness(history, a)]
    calls = list(history.calls())
    return Compared(differences, len(calls), invalid, any(call.outcome == "info" for call in calls), unknown)
