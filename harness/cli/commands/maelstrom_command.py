"""`splitbrain maelstrom test`: translates Maelstrom's options into an ordinary plan and runs it.

The run, its folder and its verdict are like those of any other run. It uses the target `maelstrom`. Each Maelstrom workload, called an
*api* here, maps to one of our workloads with certain options. The functions take the command's options as a dict, keyed by the parameter
names in `maelstrom_app.py`.
"""

from __future__ import annotations

import random
import re
import shlex
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import msgspec

from splitbrain.harness.check.jobs.case import MAX_NODES
from splitbrain.harness.cli.commands.maelstrom_explore import explore_command
from splitbrain.harness.cli.commands.run_command import run_and_report
from splitbrain.harness.cli.options import check_seed, split_list_option
from splitbrain.harness.cli.plan_options import validate_plan
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.settings.registry import check_consistency, find
from splitbrain.harness.core.util.formatting import escape_line
from splitbrain.harness.core.util.text_encoding import decode_text
from splitbrain.harness.experiments.repeats import derive_seed
from splitbrain.harness.store.plan import Plan

EVENTUAL = ("broadcast", "g-set", "g-counter", "pn-counter")
COUNTERS = ("g-counter", "pn-counter")
SETS, TRANSACTIONS = ("broadcast", "g-set"), ("txn-list-append", "txn-rw-register")
DEFAULT_NODE_COUNT = 5
MAX_ELEMENTS_READ = 4e6  # total number of elements that all reads of a test may return
DEFAULT_KEY_COUNT = 10  # keys in use at a time, as in Maelstrom
RANGES: Mapping[str, tuple[float, float]] = {
    "node_count": (0, MAX_NODES),
    "test_count": (1, 1_000_000),
    "rate": (0, 100_000),
    "time_limit": (1, 1_000_000),
    "latency": (0, 60_000),
    "loss": (-1, 1),
    "nemesis_interval": (0.1, 1_000_000),
    "settle": (0, 3600),
    "explore": (0, 1_000_000_000),
    "operations": (1, 500),
    "key_count": (0, 10_000),
    "max_txn_length": (1, 1000),
    "max_writes_per_key": (1, 1_000_000),
    "max_msgs_per_op": (0, 1_000_000),
    "max_median_latency": (0, 1_000_000),
    "max_latency": (0, 1_000_000),
}
DEFAULT_TIMEOUT_S, LIN_KV_TIMEOUT_S = 5.0, 1.0
LOGS = {"log_stderr": "stderr", "log_net_send": "net-send", "log_net_recv": "net-recv"}
# option -> its default, and the workloads that use it
WORKLOAD_SPECIFIC_OPTIONS: Mapping[str, tuple[Any, tuple[str, ...]]] = {
    "topology": ("grid", ("broadcast",)),
    "consistency_models": ("", TRANSACTIONS),
    "key_count": (0, (*TRANSACTIONS, "kafka")),
    "max_txn_length": (4, TRANSACTIONS),
    "max_writes_per_key": (16, (*TRANSACTIONS, "kafka")),
    "settle": (10.0, (*EVENTUAL, "kafka")),
}
# options that --explore does not use -> their defaults
IGNORED_BY_EXPLORE: Mapping[str, Any] = {
    "time_limit": 60.0,
    "rate": 5.0,
    "test_count": 1,
    "latency": 0.0,
    "latency_dist": "constant",
    "nemesis_interval": 10.0,
    "availability": "",
    "max_msgs_per_op": 0.0,
    "max_median_latency": 0.0,
    "max_latency": 0.0,
    **dict.fromkeys(LOGS, False),
}
TYPOGRAPHIC = re.compile("[\u2013\u2014]-?([a-z][a-z-]*)")  # an option that begins with an en dash or em dash


def test_command(options: Mapping[str, Any]) -> int:
    """Run the test up to --test-count times. Return the exit code of the first run that is not valid, or 0."""
    plan = build_maelstrom_plan(options)
    for line in list_notices(options):
        print(escape_line(line), file=sys.stderr)
    if options["explore"]:
        return explore_command(plan, options)
    quiet = options["quiet"] or options["json"] or bool(plan.target_options["log"])  # the live view would draw over the logs
    for number in range(options["test_count"]):
        if options["test_count"] > 1:
            print(f"test {number + 1} of {options['test_count']}", file=sys.stderr, flush=True)
        repeated = build_maelstrom_plan({**options, "seed": derive_seed(plan.seed, number)})
        if code := run_and_report(repeated, quiet, options["json"], True, options["details"], options["junit"]):
            if left := options["test_count"] - number - 1:
                print(f"test {number + 1} was not valid, so {left} of the {options['test_count']} tests did not run", file=sys.stderr)
            return code
    return 0


def list_notices(options: Mapping[str, Any]) -> list[str]:
    """Return a warning for each given option that has no effect or may not do what the user expects."""
    api, fixed = options["workload"], _fix_dashes(options)
    unused = {
        name: f"with -w {api}"
        for name, (default, apis) in WORKLOAD_SPECIFIC_OPTIONS.items()
        if options[name] != default and api not in apis
    }
    if options["explore"]:
        unused |= {name: "with --explore" for name, default in IGNORED_BY_EXPLORE.items() if options[name] != default}
    elif options["operations"] != 20:
        unused["operations"] = "without --explore"
    if options["nemesis_interval"] != IGNORED_BY_EXPLORE["nemesis_interval"] and not fixed["nemesis"]:
        unused["nemesis_interval"] = "without --nemesis"
    if options["latency_dist"] != IGNORED_BY_EXPLORE["latency_dist"] and not options["latency"]:
        unused["latency_dist"] = "without --latency"
    if options["node_count"]:
        unused |= {name: "with --node-count" for name in ("nodes", "nodes_file") if options[name]}
    lines = [f"--{name.replace('_', '-')} has no effect {when}" for name, when in unused.items()]
    if fixed["nemesis"] != options["nemesis"]:
        lines.append("--nemesis begins with a typographic dash and is read as the option; Maelstrom itself would inject no fault")
    if not options["rate"] and not options["explore"]:
        lines.append("--rate 0 sends no requests, so the verdict is unknown unless a node fails")
    return lines


def _fix_dashes(options: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return the options, recovering a --nemesis that was parsed as an argument because it starts with a typographic dash.

    The command in Gossip Glomers 6c has such a dash. Raise UsageError for any other option with one: it would be passed to the nodes and
    ignored.
    """
    arguments, nemesis = [], list(options["nemesis"])
    words = iter(options["arguments"])
    for word in words:
        match = TYPOGRAPHIC.fullmatch(word)
        if match is None or match[1].replace("-", "_") not in options:
            arguments.append(word)
        elif match[1] == "nemesis" and (faults := next(words, "")):
            nemesis.append(faults)
        else:
            raise UsageError(f"{word} begins with a typographic dash", way_out=f"type --{match[1]}")
    return {**options, "arguments": arguments, "nemesis": nemesis}


def _read_names(options: Mapping[str, Any]) -> list[str]:
    """Return the node names from --nodes-file and --nodes, or [] if --node-count overrides them."""
    if options["node_count"]:
        return []
    path = Path(options["nodes_file"]) if options["nodes_file"] else None
    try:
        names = decode_text(path, path.read_bytes(), "replace").split() if path else []
    except OSError as error:
        raise UsageError(f"{options['nodes_file']} cannot be read: {error.strerror}", way_out="--nodes n1,n2,n3") from error
    names = split_list_option([*names, *options["nodes"]])
    if not names and (options["nodes_file"] or options["nodes"]):
        raise UsageError("the list of nodes is empty", way_out="--nodes n1,n2,n3")
    return names


def build_maelstrom_plan(options: Mapping[str, Any]) -> Plan:
    """Build the plan from Maelstrom's options. Raise UsageError for an invalid value."""
    options = _fix_dashes(options)
    api, names = options["workload"], _read_names(options)
    nodes = options["node_count"] or len(names) or DEFAULT_NODE_COUNT
    workload_by_api: Mapping[str, str] = find("targets", "maelstrom").apis
    if api not in workload_by_api:
        raise UsageError(f"unknown workload {api!r}", way_out=f"-w {' | '.join(workload_by_api)}")
    _check_numbers(options)
    check_seed(options["seed"])
    plan = Plan(
        target="maelstrom",
        nodes=nodes,
        workload=workload_by_api[api],
        nemesis=split_list_option(options["nemesis"]),
        interval=options["nemesis_interval"],
        rate=options["rate"],
        concurrency=options["concurrency"] or _choose_concurrency(options, nodes),
        time_limit=options["time_limit"],
        healthy=0.0,
        final_wait=0.0,  # nodes get only --settle to converge; retrying final reads would hide stale ones
        seed=options["seed"] or random.randint(1, 2**31),
        op_timeout=_choose_timeout(api, options["latency"]),
        store=options["store"],
    )
    plan.target_options = {
        "bin": str(Path(options["bin"]).absolute()) if options["bin"] else "",
        "args": shlex.join(options["arguments"]),
        "api": api,
        "latency": options["latency"],
        "latency_dist": options["latency_dist"],
        "loss": max(0.0, options["loss"]),
        "topology": options["topology"],
        "settle": options["settle"],
        "first": 0 if options["node_count"] else 1,
        "names": ",".join(names),
        "timing": "maelstrom",
        "log": ",".join(kind for option, kind in LOGS.items() if options[option]),
        "order": plan.seed,
        "limits": _format_limits(options),
    }
    plan.workload_options = _build_workload_options(options)
    plan.consistency = _choose_consistency(options)
    validate_plan(msgspec.structs.replace(plan, rate=1.0))  # the rate was checked above, and may be 0
    return plan


def _check_numbers(options: Mapping[str, Any]) -> None:
    """Raise UsageError, using Maelstrom's option name, if a number is out of range."""
    for name, (minimum, maximum) in RANGES.items():
        if not minimum <= options[name] <= maximum:  # also refuses NaN
            raise UsageError(
                f"--{name.replace('_', '-')} is {options[name]:g}", way_out=f"give a number from {minimum:g} to {maximum:,.10g}"
            )
    if options["explore"] and (unsupported := [name for name in split_list_option(options["nemesis"]) if name != "partition"]):
        raise UsageError(f"--explore does not support the fault {unsupported[0]}", way_out="remove --explore or --nemesis")


def _choose_concurrency(options: Mapping[str, Any], nodes: int) -> str:
    """Return Maelstrom's default of 1n, or 2n where needed: its lin-kv rejects less, and a single client's transactions never conflict."""
    api = options["workload"]
    return "2n" if api == "lin-kv" or options["explore"] or (api in TRANSACTIONS and nodes == 1) else "1n"


def _choose_timeout(api: str, latency_ms: float) -> float:
    """Return the timeout that Maelstrom's clients use, in seconds."""
    return max(LIN_KV_TIMEOUT_S, latency_ms / 100) if api == "lin-kv" else DEFAULT_TIMEOUT_S


def _build_workload_options(options: Mapping[str, Any]) -> dict[str, Any]:
    """Return the options of our workload that corresponds to the Maelstrom workload."""
    api, operations = options["workload"], max(1.0, options["rate"] * options["time_limit"])
    if api in SETS:  # half of the requests are reads, unless the sets grow too large for that
        return {"reads": round(min(0.5, max(0.002, MAX_ELEMENTS_READ / operations**2)), 4)}
    if api in COUNTERS:
        return {"reads": 0.5, "subtract": api == "pn-counter"}
    if api == "lin-kv":
        return {"cas": True}
    keys, max_txn_length, writes = options["key_count"] or DEFAULT_KEY_COUNT, options["max_txn_length"], options["max_writes_per_key"]
    if api in TRANSACTIONS:
        return {"keys": keys, "max_txn_length": max_txn_length, "final_txn_length": max_txn_length, "max_writes_per_key": writes}
    return {"topics": keys, "max_writes_per_key": writes} if api == "kafka" else {}


def _choose_consistency(options: Mapping[str, Any]) -> str:
    """Return the consistency model to check, or "" for the workload's default. Raise UsageError if several are given."""
    api, models = options["workload"], split_list_option(options["consistency_models"])
    for model in models:
        check_consistency(model)
    if not models or api not in TRANSACTIONS:
        return "eventual-consistency" if api in EVENTUAL else ""
    if len(set(models)) > 1:
        raise UsageError("--consistency-models names several models", way_out="give the strongest; it includes all that it implies")
    return models[0]


def _format_limits(options: Mapping[str, Any]) -> str:
    """Return the availability, latency and message limits in the format of the target's `limits` option."""
    limits: dict[str, float] = {}
    if requested := options["availability"]:
        try:
            limits["availability"] = 1.0 if requested == "total" else float(requested)
        except ValueError:
            limits["availability"] = -1.0
        if not 0 <= limits["availability"] <= 1:
            raise UsageError(f"--availability is {requested!r}", way_out="use total, or a number from 0 to 1")
    latency = "spread_ms" if options["workload"] in SETS else "latency_ms"
    limit_by_option = {"max_msgs_per_op": "messages_per_op", "max_median_latency": f"{latency}.median", "max_latency": f"{latency}.max"}
    for option, name in limit_by_option.items():
        if options[option]:
            limits[name] = options[option]
    return ",".join(f"{name}={limit:g}" for name, limit in limits.items())
