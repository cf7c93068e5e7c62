"""Reads Maelstrom's stored runs: translates their operations, and finds the consistency model that they were held to.

Maelstrom records broadcasts and echoes in its own way, and its sets and counters promise only eventual consistency. This follows
Maelstrom's workloads (src/maelstrom/workload in jepsen-io/maelstrom) and the test options at the start of jepsen.log. The files next to a
history are only searched for text.
"""

from __future__ import annotations

import re
from pathlib import Path

from splitbrain.harness.core.op import OK
from splitbrain.harness.history.history import History

EVENTUAL = "eventual-consistency"
EVENTUAL_WORKLOADS = ("broadcast", "g-set", "g-counter", "pn-counter")
RUN_FILES = ("history.edn", "history.txt", "test.jepsen", "test.fressian", "jepsen.log")
HEAD_BYTES = 1 << 16  # bytes of jepsen.log that contain the options
_WORKLOAD = re.compile(r"^ :workload :([a-z-]+)", re.MULTILINE)
_MODEL = re.compile(r"^ :consistency-models\s+[(\[]:([A-Za-z0-9+-]+)[)\]]", re.MULTILINE)


def translate_ops(history: History) -> None:
    """Turn `broadcast` into `add` on an eventually consistent set, and reduce an echo's reply to the echoed value."""
    fs = {op.f for op in history.ops if op.is_client}
    if "broadcast" in fs and fs <= {"broadcast", "read"}:
        history.header.setdefault("consistency", EVENTUAL)
        for op in history.ops:
            op.f = "add" if op.f == "broadcast" else op.f
    elif fs == {"echo"} and "workload" not in history.header:  # our own runs have recorded only the field `echo`
        for request, reply in history.calls():
            if reply is not None and reply.type == OK and isinstance(reply.value, dict) and reply.value != request.value:
                reply.value = reply.value.get("echo") if reply.value.get("type") == "echo_ok" else reply.value


def add_consistency_header(history: History, path: Path) -> None:
    """If the file is in the folder of a Maelstrom run, put that run's consistency model into the history's header."""
    if path.name not in RUN_FILES:
        return
    folder = path.absolute().parent
    log, consistency = _read_head(folder / "jepsen.log"), ""
    if "maelstrom." in log and (workload_match := _WORKLOAD.search(log)):
        workload = workload_match[1]
        consistency = model_match[1] if workload.startswith("txn-") and (model_match := _MODEL.search(log)) else ""
    elif (folder / "node-logs").is_dir() or ":msgs-per-op" in _read_head(folder / "results.edn"):  # logs are often not committed
        workload = folder.resolve().parent.name  # store/WORKLOAD/TIME
    else:
        return
    if consistency == "causal":  # Elle judged this run, without process order
        consistency = "causal-cerone"
    if workload in EVENTUAL_WORKLOADS:
        consistency = EVENTUAL
    if consistency:
        history.header.setdefault("consistency", consistency)
    elif workload.startswith("txn-"):
        history.notes.append("no jepsen.log names the one model that Maelstrom checked; --consistency selects it")


def _read_head(path: Path) -> str:
    """Return the beginning of a regular file, or "" if it cannot be read."""
    try:
        if not path.is_file():
            return ""
        with path.open("rb") as file:
            return file.read(HEAD_BYTES).decode(errors="replace")
    except OSError:
        return ""
