"""Writes the example in a verdict: one anomaly, complete enough to follow without another command.

Transactions and their dependencies come from the witness. Other operations, with their times and nodes, come from the run's history.jsonl,
which is read only as far as needed. Long values are shortened to the elements that matter, so the example keeps its point.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from itertools import islice
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from splitbrain.harness.check.final_reads.missing_write import describe_missing_write
from splitbrain.harness.core.op import FAIL, INVOKE, OK, Op
from splitbrain.harness.core.settings.durations import format_latency
from splitbrain.harness.core.util.formatting import format_count, join_with_and
from splitbrain.harness.core.verdicts.fault_costs import MEASURED_TYPES
from splitbrain.harness.core.verdicts.verdict import Anomaly, Scene
from splitbrain.harness.report.log_example import format_log_operation
from splitbrain.harness.report.values import format_value, split_key
from splitbrain.harness.store.files import is_regular_file
from splitbrain.harness.store.results import Results

MAX_OPERATIONS = 10  # rows of operations
MAX_TRANSACTIONS = 12  # a longer cycle is described by its dependencies alone
# With more than these, the short verdict tells the example without their rows.
MAX_BRIEF_OPERATIONS = 4
MAX_BRIEF_TRANSACTIONS = 3
MAX_MICRO_OPS = 6  # a longer transaction is reduced to the keys that the anomaly is about
# As in the checkers' messages, so that a list looks the same in both.
MAX_LIST_ELEMENTS = 8
LIST_HEAD, LIST_TAIL = 2, 4
MAX_MESSAGE_CHARS = 2000
DEPENDENCY_NAMES = {"ww": "write-write", "wr": "write-read", "rw": "read-write", "realtime": "real time", "process": "session order"}
OUTCOME_NAMES = {"ok": "committed", "fail": "aborted", "info": "outcome unknown"}
COUNTER_KINDS = ("held-twice-lost", "lost-change")  # anomalies about the counter that a lease protects
SCENE_LABEL = "happened"
MAX_SCENE_FAULTS = 2
WHY = "why this is wrong: "
_OP_NUMBERS = re.compile(r" \(#\d+(?:[-–]#\d+)?\)")
_QUOTED_TRANSACTION = re.compile(r"T\d+ = \(.*?\) by process \S+, #\d+(?:–#\d+)?(?:, \w+)?\. ")


class CitedOperation(NamedTuple):
    """An operation that an anomaly cites. One of its two entries may be missing."""

    invoke: Op | None
    done: Op | None

    @property
    def entries(self) -> list[Op]:
        """The entries that it has, in order."""
        return [op for op in (self.invoke, self.done) if op is not None]


def describe_example(anomaly: Anomaly, results: Results) -> list[str]:
    """Return the lines of the example. A user's own message is shown as it was written."""
    if anomaly.type in results.meanings:
        return [_shorten_message(anomaly.message)]
    if anomaly.witness.get("txns") and (lines := _describe_transactions(anomaly, results)):
        return lines
    return _describe_operations(anomaly, _read_cited(anomaly, results))


def describe_brief_example(anomaly: Anomaly, results: Results) -> list[str]:
    """Return a short form of the example, which also goes from its first operation to its conclusion."""
    witness = anomaly.witness
    if anomaly.type in results.meanings:
        return describe_example(anomaly, results)
    if txns := witness.get("txns"):
        is_long_cycle = len(txns) > MAX_BRIEF_TRANSACTIONS and _is_explained_cycle(anomaly)
        if is_long_cycle and len(witness["edges"]) <= MAX_BRIEF_TRANSACTIONS:  # the other transactions appear only in its reasons
            return describe_example(anomaly, results)
        return _describe_long_cycle(txns, witness["edges"]) if is_long_cycle else describe_example(anomaly, results)
    operations = _read_cited(anomaly, results)
    if sentence := _describe_lost_element(anomaly, operations):
        return [sentence]
    return _describe_operations(anomaly, operations if len(operations) <= MAX_BRIEF_OPERATIONS else [])


def describe_scene(anomaly: Anomaly, results: Results) -> str:
    """Say on which nodes, when and during which fault an anomaly of a run showed. A lost write has a timeline instead."""
    scene = anomaly.scene
    if scene is None or not anomaly.ops or anomaly.type in ("lost-write", *MEASURED_TYPES):
        return ""
    when = f"at {scene.at_s:.1f} s, {describe_faults_then(scene)}"
    if stale_read := _describe_stale_read(anomaly, results):
        return f"{when}: {stale_read}"
    return f"on {join_with_and(scene.nodes)} {when}" if scene.nodes else when


def describe_faults_then(scene: Scene) -> str:
    """Return a phrase such as `during cut (n1 isolated)`."""
    if not scene.during:
        return f"after {scene.after} had ended" if scene.after else "before any fault"
    others = len(scene.during) - MAX_SCENE_FAULTS
    return f"during {join_with_and([*scene.during[:MAX_SCENE_FAULTS], *([format_count(others, 'more fault')] if others > 0 else [])])}"


def _describe_stale_read(anomaly: Anomaly, results: Results) -> str:
    """Describe a transaction of a cycle that missed a write which was acknowledged before it began, or return ""."""
    misses = [edge for edge in anomaly.witness.get("edges") or () if edge["kind"] == "rw"]
    if len(misses) != 1:
        return ""
    operations = _read_transactions(anomaly, results)
    read, _ = operations.get(misses[0]["from"], (None, None))
    _, write = operations.get(misses[0]["to"], (None, None))
    if read is None or write is None or write.type != OK or write.index > read.index or not (read.node and write.node):
        return ""
    age = format_latency((read.time - write.time) / 1e9)
    return f"a stale read on {read.node} missed a write that {write.node} had acknowledged {age} earlier"


def _read_transactions(anomaly: Anomaly, results: Results) -> dict[str, CitedOperation]:
    """Return the operations of a run's witness by the names of its transactions."""
    names = {txn["ops"][0]: txn["name"] for txn in anomaly.witness.get("txns") or () if txn["ops"]}
    operations = _read_operations(Path(results.path) / "history.jsonl", names)
    return {names[each.entries[0].index]: each for each in operations if each.entries[0].index in names}


def tell_anomaly(anomaly: Anomaly) -> str:
    """Return an anomaly as its checker tells it, without rows of operations."""
    return _shorten_message(anomaly.message)


def get_missing_item(results: Results) -> str:
    """Return the checker's example of the data that the headline calls missing, or ""."""
    missing = [counts for counts in results.at_end if counts.on_no_node] or [counts for counts in results.at_end if counts.on_some_nodes]
    return missing[0].example if missing else ""


def _describe_lost_element(anomaly: Anomaly, operations: Sequence[CitedOperation]) -> str:
    """Describe an acknowledged add that final reads lack, or return "" if the anomaly is something else."""
    witness = anomaly.witness
    if anomaly.type != "lost-write" or not witness.get("final") or not witness.get("nodes") or "element" not in witness:
        return ""
    acknowledgement = next((done for _, done in operations if done is not None and done.f == "add" and done.type == OK), None)
    if acknowledgement is None or acknowledgement.index != witness.get("known"):  # it is known from a read, as the message explains
        return ""
    key = "" if anomaly.key is None else f" to key {format_value(anomaly.key)}"
    return describe_missing_write(f"the add of {format_value(witness['element'])}{key}", acknowledgement, witness["nodes"])


def _is_explained_cycle(anomaly: Anomaly) -> bool:
    edges = anomaly.witness.get("edges") or []
    return bool(edges) and all(edge.get("why") for edge in edges) and not anomaly.failed


def _describe_long_cycle(txns: Sequence[Mapping[str, Any]], edges: Sequence[Mapping[str, Any]]) -> list[str]:
    """Describe a cycle by its transactions' requests and the kinds of its dependencies, without the values."""
    names = {edge[end]: edge[end] for edge in edges for end in ("from", "to")}  # the initial state is no transaction
    names |= {txn["name"]: f"#{txn['ops'][0]}" for txn in txns if txn["ops"]}
    first = names[edges[0]["from"]]
    steps = [f"{names[edge['to']]} ({DEPENDENCY_NAMES.get(edge['kind'], edge['kind'])})" for edge in edges]
    if len(steps) > MAX_TRANSACTIONS:
        steps[MAX_TRANSACTIONS - 2 : -1] = [f"{len(steps) - MAX_TRANSACTIONS + 1} more in turn"]
    return [
        f"each of {len(edges)} transactions must precede the next: {' → '.join([first, *steps])}",
        f"{WHY}these dependencies form a cycle: {first} would have to come before itself",
    ]


def _read_cited(anomaly: Anomaly, results: Results) -> list[CitedOperation]:
    return _read_operations(Path(results.path) / "history.jsonl", anomaly.witness.get("named") or anomaly.ops)


def _describe_operations(anomaly: Anomaly, operations: list[CitedOperation]) -> list[str]:
    if not operations:  # the op numbers in the message are then the only link to the history
        return [_shorten_message(anomaly.message)]
    shown = _select_operations(operations, anomaly.message)
    subject = "operations" if anomaly.key is None else f"operations on key {format_value(anomaly.key)}"
    part = f", {len(shown)} of {len(operations)}" if len(shown) < len(operations) else ""
    heading = f"{subject}{part} (#request/#response, time since the run began; client and its home node):"
    return [heading, *_format_operations(shown, anomaly), WHY + _shorten_message(_OP_NUMBERS.sub("", anomaly.message))]


def _shorten_message(message: str) -> str:
    """Return a message in full, unless it is huge. Then keep its beginning and its end, where the conclusion is."""
    if len(message) <= MAX_MESSAGE_CHARS:
        return message
    kept = MAX_MESSAGE_CHARS // 2
    return f"{message[:kept]} [{len(message) - 2 * kept:,} characters omitted; `splitbrain explain` shows all] {message[-kept:]}"


def _describe_transactions(anomaly: Anomaly, results: Results) -> list[str]:
    """Return a line for each transaction and each dependency, and the conclusion. Return [] if only the message can explain it."""
    witness = anomaly.witness
    txns = witness["txns"]
    edges = witness.get("edges") or []
    reasons = _explain_transactions(anomaly)
    if not reasons or len(txns) > MAX_TRANSACTIONS:
        return reasons
    # Show the steps on the keys that the witness or the reasons name.
    keys = [key for key in (anomaly.key, *(edge.get("key") for edge in edges)) if key is not None]
    words = set(re.findall(r"[\w.-]*\w", " ".join(reasons)))
    keys += [mop[1] for txn in txns for mop in txn["value"] if str(mop[1]) in words]
    # In long lists, keep the elements that these transactions wrote or that the witness names.
    relevant = [(mop[1], mop[2]) for txn in txns for mop in txn["value"] if mop[0] != "r"]
    relevant += [(anomaly.key, witness.get("element")), *((edge.get("key"), edge.get("value")) for edge in edges)]
    operations = _read_transactions(anomaly, results)
    return [*(_format_transaction(txn, operations.get(txn["name"]), keys, relevant) for txn in txns), *reasons]


def _explain_transactions(anomaly: Anomaly) -> list[str]:
    """Return why the transactions are an anomaly, or [] if the message cannot be separated from the transactions that it quotes."""
    if _is_explained_cycle(anomaly):
        edges = anomaly.witness["edges"]
        reasons = [
            f"{edge['from']} must precede {edge['to']} ({DEPENDENCY_NAMES.get(edge['kind'], edge['kind'])}): {edge['why']}"
            for edge in edges
        ]
        return [*reasons, f"{WHY}these dependencies form a cycle: {edges[0]['from']} would have to come before itself"]
    conclusion, quoted = _QUOTED_TRANSACTION.subn("", anomaly.message)
    return [WHY + _shorten_message(conclusion)] if quoted else []


def _format_transaction(
    txn: Mapping[str, Any], operation: CitedOperation | None, keys: Sequence[Any], relevant: Sequence[tuple[Any, Any]]
) -> str:
    """Format a transaction, as in `T1 (process 0 on n1, request #13 at 6.812 s, committed): read x = [1, 2]; append 3 to x`."""
    mops = txn["value"]
    shown = mops if len(mops) <= MAX_MICRO_OPS else [mop for mop in mops if mop[1] in keys] or mops[:MAX_MICRO_OPS]
    steps = []
    for f, key, value in shown:
        name = f"key {key}" if isinstance(key, int) else format_value(key)
        if f == "r":
            kept = [element for of_key, element in relevant if of_key == key]
            steps.append(f"read {name} = {_format_list(value, kept) if isinstance(value, list) else format_value(value)}")
        else:
            written = format_value(value)
            steps.append(f"append {written} to {name}" if f == "append" else f"{'write' if f == 'w' else f} {name} = {written}")
    if omitted := len(mops) - len(shown):
        steps.append(f"and {format_count(omitted, 'other operation')}")
    request = "".join(f", request #{index}" for index in txn["ops"][:1])
    if operation is not None:
        sent = operation.entries[0]
        request = f"{f' on {sent.node}' if sent.node else ''}{request} at {sent.time / 1e9:.3f} s"
    return f"{txn['name']} (process {txn['process']}{request}, {OUTCOME_NAMES.get(txn['outcome'], txn['outcome'])}): {'; '.join(steps)}"


def _format_list(elements: Sequence[Any], kept: Sequence[Any]) -> str:
    """Format a list. A long one shows its first and last elements, and those in `kept`."""
    parts: list[str] = []
    for position, element in enumerate(elements):
        if len(elements) <= MAX_LIST_ELEMENTS or not LIST_HEAD <= position < len(elements) - LIST_TAIL or element in kept:
            parts.append(format_value(element))
        elif parts[-1] != "…":
            parts.append("…")
    return f"[{' '.join(parts)}]"


def _read_operations(history: Path, indices: Collection[int]) -> list[CitedOperation]:
    """Read the cited operations from a run's history, each with its completion. Return [] if there is no such file, or it is damaged."""
    if not indices or not is_regular_file(history) or not is_regular_file(history.with_name("plan.toml")):
        return []
    wanted = set(indices)
    last = max(indices)
    decode = msgspec.json.Decoder(Op).decode
    pending: dict[int | str, Op] = {}
    operations = []
    try:
        with history.open("rb", buffering=1 << 20) as file:
            file.readline()  # its header
            for index, line in islice(enumerate(file), max(0, min(indices)), None):
                if index > last and not pending:
                    break
                # A cited invocation is completed by the next entry of its process, which may not be cited.
                if index not in wanted and not _may_be_of_process(line, pending):
                    continue
                op = decode(line)
                if op.index != index:
                    return []
                if op.type != INVOKE and (index in wanted or op.process in pending):
                    operations.append(CitedOperation(pending.pop(op.process, None), op))
                elif index in wanted:
                    pending[op.process] = op
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError, OSError):
        return []
    operations += [CitedOperation(invoke, None) for invoke in pending.values()]
    return sorted(operations, key=lambda operation: operation.entries[0].index)


def _may_be_of_process(line: bytes, processes: Collection[int | str]) -> bool:
    """Return whether a line of a history may belong to one of these processes, without decoding it."""
    return bool(processes) and any(b"%s," % msgspec.json.encode(process) in line[:100] for process in processes)


def _select_operations(operations: list[CitedOperation], message: str) -> list[CitedOperation]:
    """If there are too many operations, select those that the message names, and of these the first and the last ones."""
    if len(operations) > MAX_OPERATIONS:
        named = {int(number) for number in re.findall(r"#(\d{1,18})", message)}
        operations = [each for each in operations if any(op.index in named for op in each.entries)] or operations
    half = MAX_OPERATIONS // 2
    return operations if len(operations) <= MAX_OPERATIONS else [*operations[:half], *operations[-half:]]


def _format_operations(operations: Sequence[CitedOperation], anomaly: Anomaly) -> Iterator[str]:
    """Yield aligned rows, as in `#196/#201  6.812 to 6.820 s  process 1 on n1  write 14: acknowledged`."""
    rows = []
    cited = [op for operation in operations for op in operation.entries]
    for operation in operations:
        entries = operation.entries
        node = entries[-1].node or entries[0].node
        times = " to ".join(f"{op.time / 1e9:.3f}" for op in entries)
        rows.append(
            (
                "/".join(f"#{op.index}" for op in entries),
                f"{'' if len(entries) > 1 else 'from ' if operation.invoke else 'until '}{times} s",
                f"process {entries[0].process}" + (f" on {node}" if node else ""),
                format_log_operation(entries[-1], anomaly, cited) or _format_outcome(operation, anomaly),
            )
        )
    widths = [max(len(row[column]) for row in rows) for column in range(3)]
    for numbers, times, process, outcome in rows:
        yield f"  {numbers:<{widths[0]}}  {times:>{widths[1]}}  {process:<{widths[2]}}  {outcome}"


def _format_outcome(operation: CitedOperation, anomaly: Anomaly) -> str:
    """Format what was requested and what came back: `write 14: acknowledged`, `read: returned 13`."""
    invoke, done = operation
    f = operation.entries[0].f
    argument = split_key(invoke.value)[1] if invoke is not None else None
    request = f if argument is None else f"{f} {format_value(argument)}"
    if f == "use" and anomaly.kind in COUNTER_KINDS:
        request += " (increment the protected counter)"
    if done is None or done.type != OK:
        return f"{request}: {'failed' if done is not None and done.type == FAIL else 'outcome unknown'}"
    result = split_key(done.value)[1]
    if f not in ("read", "dequeue") and result in (None, argument):
        return f"{request}: acknowledged"
    if f == "read" and isinstance(result, list) and "element" in anomaly.witness:
        element = anomaly.witness["element"]
        presence = "including" if element in result else "without"
        return f"{request}: {format_count(len(result), 'element')}, {presence} element {format_value(element)}"
    return f"{request}: returned {format_value(result)}"
