"""Recognizes runs of `splitbrain maelstrom test`. That command has Maelstrom's options, so advice must not name those of `run`."""

from __future__ import annotations

from splitbrain.harness.history.jepsen.maelstrom import EVENTUAL, EVENTUAL_WORKLOADS
from splitbrain.harness.store.results import Results

SETTLING_WORKLOADS = (*EVENTUAL_WORKLOADS, "kafka")  # the command refuses --settle for the others


def get_maelstrom_workload(results: Results) -> str:
    """Return the Maelstrom workload of a run that `splitbrain maelstrom test` made, or "" for any other results."""
    options = results.tested.get("options") or {}
    if results.tested.get("target") != "maelstrom" or options.get("timing") != "maelstrom":
        return ""
    return str(options.get("api", "lin-kv"))  # options that have their default are not listed


def name_wait_option(results: Results) -> str:
    """Return the option that gives replicas more time before the final reads, or "" if the run's command has none."""
    workload = get_maelstrom_workload(results)
    if not workload:
        return "--final-wait"
    return "--settle" if workload in SETTLING_WORKLOADS else ""


def describe_model_source(results: Results) -> str:
    """Say who chose the model, for results that name a chosen one."""
    workload = get_maelstrom_workload(results)
    if not workload:
        return "set by --consistency"
    if workload in EVENTUAL_WORKLOADS and results.expected == EVENTUAL:
        return f"what Maelstrom's workload {workload} requires"
    # The results do not tell --consistency-models from the --consistency of a later `splitbrain check`.
    return "set on the command line"
