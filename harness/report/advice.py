"""Says what to do next, for each kind of verdict. The advice follows from the structured results, never from the wording of a reason."""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from typing import Any

from splitbrain.harness.check.timeline.idle_faults import describe_idle_fault
from splitbrain.harness.core.op import DOUBTFUL_REPLY
from splitbrain.harness.core.verdicts.fixes import Fix
from splitbrain.harness.core.verdicts.verdict import Anomaly, Known
from splitbrain.harness.report.crashes import advise_on_crash
from splitbrain.harness.report.maelstrom_terms import get_maelstrom_workload
from splitbrain.harness.store.results import Results

RUN_CHECKERS = frozenset({"coverage", "stats", "availability"})  # they decide whether a run did enough, not whether its history is correct
# These options say how to reach a system, so they cannot make it lose data.
CONNECTION_OPTIONS = frozenset({"user", "password", "tls", "cert", "key", "ca", "args", "ready_timeout"})
# The options of these targets name the user's program or shape the test. Only the listed ones configure the tested system.
SETTINGS_BY_TARGET = {"embedded": ("settings",), "maelstrom": (), "program": ()}

# An isolation level that holds, such as serializable, need not be weaker than these.
SESSION_MODELS = ("causal", "PRAM", "read-your-writes", "monotonic-reads", "monotonic-writes", "writes-follow-reads")
# The models that systems most often promise, in the order in which they are suggested.
WELL_KNOWN_MODELS = ("serializable", "snapshot-isolation", "repeatable-read", "read-committed")


def advise_on_violation(results: Results, example: Anomaly | None) -> str:
    """Return the next step after an invalid verdict, or "" if only the user's own checker knows it."""
    if defect := results.tested.get("defect"):
        return str(defect["hint"])
    if example is None or example.type in results.meanings:
        return ""
    # A doubt about the finding comes before any remedy.
    if DOUBTFUL_REPLY in example.witness:
        return "if that answer is an error, add `text` or `json` to `ok` in the system file so that it does not match, and run again"
    if example.rests_on:
        return "confirm the assumption above; if it is wrong for your system, check again with the option that it names"
    if example.failed:
        return "find out whether that failed write can have taken effect: if so, the client is wrong; if not, the system is"
    if example.type == "duplicate-element" and "application" in results.tested:
        return "look for a retry in the application, its driver or a proxy, and make it safe with an idempotency key"
    if remedy := _advise_on_known_remedy(results):
        return remedy
    if example.type == "lost-write" and _lost_data_while_all_down(results):
        return _advise_on_durability(results)
    action = advise_on_crash(example) or _advise_where_to_look(results, example)
    if results.holds and results.not_:
        option = f"--consistency {shlex.quote(_choose_best_known(results.holds))}"
        if get_maelstrom_workload(results):  # `maelstrom test` lacks this option
            option = f"`splitbrain check RUN {option}`"
        promise = "another model" if results.expected in SESSION_MODELS else "a weaker model"
        action += f"; if it only promises {promise}, check against that, such as {option}"
    return action


def _choose_best_known(holds: Sequence[str]) -> str:
    """Return the first well-known model that one of these is or strengthens, as strong-session-serializable does; else the first."""
    plain = {model.removeprefix("strong-").removeprefix("session-") for model in holds}
    return next((model for model in WELL_KNOWN_MODELS if model in plain), holds[0])


def _advise_on_known_remedy(results: Results) -> str:
    """Return how to try the settings that a known finding or the fixes name, or "" if there are none."""
    known = results.known
    if known is not None and _has_same_change(known, results.fixes):
        return "try the fix: it was VALID in Splitbrain's reference test"
    if known is not None and (known.control or not results.fixes):
        settings = ", ".join(f"{name}={value}" if value else f"the default {name}" for name, value in known.change.items())
        if known.besides:
            settings += f" and {' '.join(known.besides)}"
        return f"test again with {settings}: that was VALID in Splitbrain's reference test"
    if results.fixes:
        return _advise_on_fixes(results.fixes, str(results.tested.get("workload", "")))
    return ""


def describe_reference_test(results: Results) -> str:
    """Return what the command that tries the fix runs, or "" if it replays this run or there is none."""
    known = results.known
    if known is None or not known.control or known.replay:
        return ""
    return "the reference test, with its own faults and durations; not a repeat of this run"


def _advise_where_to_look(results: Results, example: Anomaly) -> str:
    """Return how to find the cause of a violation that has no known remedy."""
    # A run by URL has no logs of the nodes.
    if results.tested.get("urls"):
        return "review the consistency or isolation settings of the server and of any proxy against the example, and run again"
    # The violations began with a fault, so the verdict names a time.
    earliest = results.example
    if earliest is not None and earliest.happened.faults and not earliest.before:
        return "read the merged log (merged.log, or in the report) around that time, fix the configuration or the code, and run again"
    # A history file may have been recorded wrongly.
    if not results.coverage:
        return "look up the example's operations (#N is an index in the history); if they were recorded correctly, fix the system"
    if example.rules_out:
        return "review the system's consistency or isolation settings and its code against the example, fix them, and run again"
    return "trace the example in the merged log (merged.log, or in the report), fix the configuration or the code, and run again"


def _has_same_change(known: Known, fixes: Sequence[Fix]) -> bool:
    """Return whether the fixes are exactly what the known finding's control changes."""
    options = {option for fix in fixes for option in fix.options}
    return bool(options) and options == {f"{name}={value}" for name, value in known.change.items()}


def _advise_on_fixes(fixes: Sequence[Fix], workload: str) -> str:
    """Say how to try the fixes, which the verdict has already described."""
    options = dict.fromkeys(option for fix in fixes for option in fix.options)
    arguments = [word for option in options for word in ("-o", option)]
    if all(fix.options for fix in fixes):
        return f"to try that, repeat the test with {shlex.join(arguments)}"
    # An attached system's default workload depends on its settings, so the same command may test something else afterwards.
    if workload:
        arguments += ["--workload", workload]
    step = "make that change, and repeat the test"
    return f"{step} with {shlex.join(arguments)}" if arguments else step


def _lost_data_while_all_down(results: Results) -> bool:
    """Return whether the lost writes were the last before all nodes were down at once."""
    moments = [loss.happened for at_end in results.at_end for loss in at_end.lost]
    if not moments and results.example is not None and results.example.type == "lost-write":
        moments = [results.example.happened]
    return bool(moments and moments[0].lost_last)  # the largest loss comes first


def _list_changed_settings(results: Results) -> list[str]:
    """Return the options that the run changed and that configure the tested system."""
    changed = [name for name in results.tested.get("options") or () if name not in {*CONNECTION_OPTIONS, "T"}]  # T only times the faults
    settings = SETTINGS_BY_TARGET.get(str(results.tested.get("target")))
    return changed if settings is None else [name for name in changed if name in settings]


def _advise_on_durability(results: Results) -> str:
    names = ", ".join(_list_changed_settings(results))
    start = f", starting with the options that this run changed ({names})" if names else ""
    return (
        "data that is only in memory is lost when all nodes are down: review the system's durability settings "
        f"(persistence, fsync before acknowledging){start}, and run again"
    )


def advise_on_valid_run(results: Results) -> str:
    """Return how to strengthen a valid verdict of a run, or "" for a history file."""
    if not results.coverage:
        return ""
    if not any(facts["exercised"] for facts in _get_faults(results)):
        return f"this says nothing about behavior under faults: run again with faults, such as --nemesis {_suggest_fault(results)}"
    if "suspicion" in (episodes := results.coverage.get("episodes") or {}):
        return f"the final reads confirmed no loss: add --time-limit {episodes['needed_s']} to your command to play all episodes"
    has_failed_over = bool((results.coverage.get("power") or {}).get("primary_changes"))
    could_play_episodes = has_failed_over and "episodes" not in results.coverage and not results.tested.get("urls")
    faults = "the episodes of --nemesis default" if could_play_episodes else "other faults (--nemesis)"
    longer = "" if results.tested.get("scheduled") else "a longer --time-limit, "  # that would add no line to a schedule
    advice = f"one run is evidence, not proof: try {longer}another --seed or {faults}"
    if others := results.tested.get("other_workloads"):
        return f"{advice}, and the workloads that were not run: --workload {' or '.join(others)}"
    return advice


def _suggest_fault(results: Results) -> str:
    """Return a value of --nemesis that works on the tested system."""
    if results.tested.get("urls"):
        return "clients"
    # One node cannot be partitioned. Unlike a named kill, the default spares existing data.
    return "default" if results.tested.get("nodes") == 1 else "partition"


def advise_on_unknown(results: Results) -> str:
    """Return how to get a definite verdict."""
    undecided = list_undecided_checkers(results)
    if results.cut_short:
        return "remove what ended the run early, and run it again to its end"
    if "coverage" in undecided:
        if advice := _advise_on_untested_faults(results):
            return advice
        if {reason.code for reason in results.reasons} == {"no-final-read"}:
            return "see in logs/ why the final reads failed; if a node was only slow to catch up, run again with a longer --final-wait"
        # A longer run does not help if too few operations succeed.
        if "stats" not in undecided:
            return "run again so that what is missing above can happen, for example with a longer --time-limit"
    if results.coverage and "stats" in undecided:
        return "resolve the reason above (the clients' errors are in --details, the nodes' logs in logs/), and run again"
    return "resolve the reason above, and check again"


def _advise_on_untested_faults(results: Results) -> str:
    """Return what to do about a fault that was not verified, could not be injected, or had no effect. Return "" if there is none."""
    faults = [facts for facts in _get_faults(results) if not facts.get("withheld")]
    if any(facts.get("unverified") and not facts["exercised"] for facts in faults):
        return "resolve the reason above and run again, or choose another fault (--nemesis)"
    command = (results.coverage.get("faults") or {}).get("command")
    if command and command["possible"] and command.get("asked") and not command["in_place"]:  # `doctor` knows nothing about it
        return "correct the command's line in the schedule for the reason above, and run again"
    if any(not facts["possible"] or (facts.get("asked") and not facts["in_place"]) for facts in faults):
        return "`splitbrain doctor` shows which faults work here; run again where this one does, or choose another (--nemesis)"
    for kind, facts in (results.coverage.get("faults") or {}).items():
        if facts["in_place"] and not facts["exercised"]:
            idle = describe_idle_fault(kind)
            advice = idle.advice or "add that and a longer --time-limit to the command below"
            return f"{kind} needs {idle.needs}: {advice}, or choose another fault (--nemesis)"
    return ""


def list_undecided_checkers(results: Results) -> list[str]:
    """Return the names of the checkers whose verdict is unknown."""
    return [name for name, checker in results.checkers.items() if checker.get("valid") == "unknown"]


def _get_faults(results: Results) -> list[dict[str, Any]]:
    return list((results.coverage.get("faults") or {}).values())
