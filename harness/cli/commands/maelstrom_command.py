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

from splitbrain.harness.check.case import MAX_NODES
from splitbrain.harness.cli.commands.maelstrom_explore import explore_command
from splitbrain.harness.cli.commands.run_command import run_and_report, validate_plan
from splitbrain.harness.cli.options import check_seed, split_list_option
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.registry import check_consistency, find
from splitbrain.harness.core.util.formatting import escape_line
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


def test_command(given: Mapping[str, Any]) -> int:
    """Run the test up to --test-count times. Return the exit code of the first run that is not valid, or 0."""
    plan = build_maelstrom_plan(given)
    for line in list_notices(given):
        print(escape_line(line), file=sys.stderr)
    if given["explore"]:
        return explore_command(plan, given)
    quiet = given["quiet"] or given["json"] or bool(plan.target_options["log"])  # the live view would draw over the logs
    for number in range(given["test_count"]):
        if given["test_count"] > 1:
            print(f"test {number + 1} of {given['test_count']}", file=sys.stderr, flush=True)
        repeated = build_maelstrom_plan({**given, "seed": plan.seed + number})
        if code := run_and_report(repeated, quiet, given["json"], True, given["details"], given["junit"]):
            return code
    return 0


def list_notices(given: Mapping[str, Any]) -> list[str]:
    """Return a warning for each given option that has no effect or may not do what the user expects."""
    api, fixed = given["workload"], _fix_dashes(given)
    unused = {
        name: f"with -w {api}" for name, (default, apis) in WORKLOAD_SPECIFIC_OPTIONS.items() if given[name] != default and api not in apis
    }
    if given["explore"]:
        unused |= {name: "with --explore" for name, default in IGNORED_BY_EXPLORE.items() if given[name] != default}
    elif given["operations"] != 20:
        unused["operations"] = "without --explore"
    if given["nemesis_interval"] != IGNORED_BY_EXPLORE["nemesis_interval"] and not fixed["nemesis"]:
        unused["nemesis_interval"] = "without --nemesis"
    if given["latency_dist"] != IGNORED_BY_EXPLORE["latency_dist"] and not given["latency"]:
        unused["latency_dist"] = "without --latency"
    if given["node_count"]:
        unused |= {name: "with --node-count" for name in ("nodes", "nodes_file") if given[name]}
    lines = [f"--{name.replace('_', '-')} has no effect {when}" for name, when in unused.items()]
    if fixed["nemesis"] != given["nemesis"]:
        lines.append("--nemesis begins with a typographic dash and is read as the option; Maelstrom itself would inject no fault")
    if not given["rate"] and not given["explore"]:
        lines.append("--rate 0 sends no requests, so the verdict is unknown unless a node fails")
    return lines


def _fix_dashes(given: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return the options, recovering a --nemesis that was parsed as an argument because it starts with a typographic dash.

    The command in Gossip Glomers 6c has such a dash. Raise UsageError for any other option with one: it would be passed to the nodes and
    ignored.
    """
    arguments, nemesis = [], list(given["nemesis"])
    words = iter(given["arguments"])
    for word in words:
        found = TYPOGRAPHIC.fullmatch(word)
        if found is None or found[1].replace("-", "_") not in given:
            arguments.append(word)
        elif found[1] == "nemesis" and (faults := next(words, "")):
            nemesis.append(faults)
        else:
            raise UsageError(f"{word} begins with a typographic dash", way_out=f"type --{found[1]}")
    return {**given, "arguments": arguments, "nemesis": nemesis}


def _read_names(given: Mapping[str, Any]) -> list[str]:
    """Return the node names from --nodes-file and --nodes, or [] if --node-count overrides them."""
    if given["node_count"]:
        return []
    try:
        names = Path(given["nodes_file"]).read_text("utf-8-sig", "replace").split() if given["nodes_file"] else []
    except OSError as error:
        raise UsageError(f"{given['nodes_file']} cannot be read: {error.strerror}", way_out="--nodes n1,n2,n3") from error
    names = split_list_option([*names, *given["nodes"]])
    if not names and (given["nodes_file"] or given["nodes"]):
        raise UsageError("the list of nodes is empty", way_out="--nodes n1,n2,n3")
    return names


def build_maelstrom_plan(given: Mapping[str, Any]) -> Plan:
    """Build the plan from Maelstrom's options. Raise UsageError for an invalid value."""
    given = _fix_dashes(given)
    api, names = given["workload"], _read_names(given)
    nodes = given["node_count"] or len(names) or DEFAULT_NODE_COUNT
    known: Mapping[str, str] = find("targets", "maelstrom").apis
    if api not in known:
        raise UsageError(f"there is no workload {api!r}", way_out=f"-w {' | '.join(known)}")
    _check_numbers(given)
    check_seed(given["seed"])
    plan = Plan(
        target="maelstrom",
        nodes=nodes,
        workload=known[api],
        nemesis=split_list_option(given["nemesis"]),
        interval=given["nemesis_interval"],
        rate=given["rate"],
        concurrency=given["concurrency"] or _choose_concurrency(given, nodes),
        time_limit=given["time_limit"],
        healthy=0.0,
        final_wait=0.0,  # nodes get only --settle to converge; retrying final reads would hide stale ones
        seed=given["seed"] or random.randint(1, 2**31),
        op_timeout=_choose_timeout(api, given["latency"]),
        store=given["store"],
    )
    plan.target_options = {
        "bin": str(Path(given["bin"]).absolute()) if given["bin"] else "",
        "args": shlex.join(given["arguments"]),
        "api": api,
        "latency": given["latency"],
        "latency_dist": given["latency_dist"],
        "loss": max(0.0, given["loss"]),
        "topology": given["topology"],
        "settle": given["settle"],
        "first": 0 if given["node_count"] else 1,
        "names": ",".join(names),
        "timing": "maelstrom",
        "log": ",".join(kind for option, kind in LOGS.items() if given[option]),
        "order": plan.seed,
        "limits": _format_limits(given),
    }
    plan.workload_options = _build_workload_options(given)
    plan.consistency = _choose_consistency(given)
    validate_plan(msgspec.structs.replace(plan, rate=1.0))  # the rate was checked above, and may be 0
    return plan


def _check_numbers(given: Mapping[str, Any]) -> None:
    """Raise UsageError, using Maelstrom's option name, if a number is out of range."""
    for name, (least, most) in RANGES.items():
        if not least <= given[name] <= most:  # also refuses NaN
            raise UsageError(f"--{name.replace('_', '-')} is {given[name]:g}", way_out=f"give a number from {least:g} to {most:,.10g}")
    if given["explore"] and (other := [name for name in split_list_option(given["nemesis"]) if name != "partition"]):
        raise UsageError(f"--explore orders and loses messages, it has no {other[0]}", way_out="leave --explore or --nemesis out")


def _choose_concurrency(given: Mapping[str, Any], nodes: int) -> str:
    """Return Maelstrom's default of 1n, or 2n where needed: its lin-kv rejects less, and a single client's transactions never conflict."""
    api = given["workload"]
    return "2n" if api == "lin-kv" or given["explore"] or (api in TRANSACTIONS and nodes == 1) else "1n"


def _choose_timeout(api: str, latency_ms: float) -> float:
    """Return the timeout that Maelstrom's clients use, in seconds."""
    return max(LIN_KV_TIMEOUT_S, latency_ms / 100) if api == "lin-kv" else DEFAULT_TIMEOUT_S


def _build_workload_options(given: Mapping[str, Any]) -> dict[str, Any]:
    """Return the options of our workload that corresponds to the Maelstrom workload."""
    api, operations = given["workload"], max(1.0, given["rate"] * given["time_limit"])
    if api in SETS:  # half of the requests are reads, unless the sets grow too large for that
        return {"reads": round(min(0.5, max(0.002, MAX_ELEMENTS_READ / operations**2)), 4)}
    if api in COUNTERS:
        return {"reads": 0.5, "subtract": api == "pn-counter"}
    if api == "lin-kv":
        return {"cas": True}
    keys, longest, writes = given["key_count"] or DEFAULT_KEY_COUNT, given["max_txn_length"], given["max_writes_per_key"]
    if api in TRANSACTIONS:
        return {"keys": keys, "max_txn_length": longest, "final_txn_length": longest, "max_writes_per_key": writes}
    return {"topics": keys, "max_writes_per_key": writes} if api == "kafka" else {}


def _choose_consistency(given: Mapping[str, Any]) -> str:
    """Return the consistency model to check, or "" for the workload's default. Raise UsageError if several are given."""
    api, models = given["workload"], split_list_option(given["consistency_models"])
    for model in models:
        check_consistency(model)
    if not models or api not in TRANSACTIONS:
        return "eventual-consistency" if api in EVENTUAL else ""
    if len(set(models)) > 1:
        raise UsageError("--consistency-models names several models", way_out="give the strongest; it includes all that it implies")
    return models[0]


def _format_limits(given: Mapping[str, Any]) -> str:
    """Return the availability, latency and message limits in the format of the target's `limits` option."""
    found: dict[str, float] = {}
    if requested := given["availability"]:
        try:
            found["availability"] = 1.0 if requested == "total" else float(requested)
        except ValueError:
            found["availability"] = -1.0
        if not 0 <= found["availability"] <= 1:
            raise UsageError(f"--availability is {requested!r}", way_out="say total, or a number from 0 to 1")
    latency = "spread_ms" if given["workload"] in SETS else "latency_ms"
    named = {"max_msgs_per_op": "messages_per_op", "max_median_latency": f"{latency}.median", "max_latency": f"{latency}.max"}
    for option, name in named.items():
        if given[option]:
            found[name] = given[option]
    return ",".join(f"{name}={limit:g}" for name, limit in found.items())
