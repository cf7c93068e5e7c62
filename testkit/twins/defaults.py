"""Runs a twin with the default options of `splitbrain run`, at the speed of a server on the same machine."""

from splitbrain.harness.core.protocols.target import node_names
from splitbrain.harness.store.plan import Plan
from testkit.twins.play import Twin, play
from testkit.twins.table import NEED_TWO_NODES, TWINS

TUNING = ("seconds", "rate", "reads", "abandoned")  # options of the table that only make a bug more likely
FAST_S = 0.0002  # operations are due every 5 ms, so they rarely overlap by chance
SHORT_S = 2.0  # a bug that shows in the first seconds also shows in the whole run
PLAN = Plan("twin")
FULL_S = PLAN.healthy + PLAN.time_limit
CAUGHT, REPORTED, SILENT, IMPOSSIBLE = "caught", "missed, and said so", "missed silently", "impossible"


def play_defaults(name, nodes, seed, *, broken, seconds=SHORT_S, **changed):
    """Run a row of TWINS with default options, and return the verdict."""
    workload, options, twin, _ = TWINS[name]
    options = {key: value for key, value in options.items() if key not in TUNING}
    step_s = Twin.step_s if workload == "watch" else FAST_S  # its twin polls at each step
    given = {"rate": PLAN.rate, "threads": PLAN.threads(nodes), "nodes": node_names(nodes), "step_s": step_s, **options, **changed}
    return play(workload, twin, broken=broken, seed=seed, seconds=seconds, **given)[1]


def try_correct(name, nodes, seed):
    """Return the verdict on the correct twin. Use the full default time if a short run has too few operations."""
    verdict = play_defaults(name, nodes, seed, broken=False)
    if verdict.valid is False or "--time-limit" not in f"{verdict.reason} {verdict.facts['not_exercised']}":
        return verdict
    return play_defaults(name, nodes, seed, broken=False, seconds=FULL_S)


def try_broken(name, nodes, seed):
    """Return (outcome, the verdict's explanation) for the broken twin. Use the full default time if a short run misses the bug."""
    if nodes == 1 and TWINS[name][2] in NEED_TWO_NODES:
        return IMPOSSIBLE, ""
    for seconds in (SHORT_S, FULL_S):
        verdict = play_defaults(name, nodes, seed, broken=True, seconds=seconds)
        if verdict.valid is False:
            return CAUGHT, ""
    said = verdict.reason if verdict.valid == "unknown" else "; ".join(verdict.facts["not_exercised"])
    return REPORTED if said else SILENT, said
