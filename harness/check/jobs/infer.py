"""Infers a file's model, the value for `--as`, from its operations.

For most histories the operation names identify the model, so users need not give it. Each checker declares how its histories are recognised
(`Model`). If two models share their names and the values do not tell them apart, nothing is guessed.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Any

from splitbrain.harness.check.interface.protocol import known_models
from splitbrain.harness.core.op import Op
from splitbrain.harness.history.arrays.session_columns import get_session_columns
from splitbrain.harness.history.arrays.shapes import ATOM
from splitbrain.harness.history.history import History
from splitbrain.harness.history.jepsen.maelstrom import translate_ops
from splitbrain.harness.history.keys import strip_key
from splitbrain.harness.history.seen import SAMPLE_OPS, Seen, is_read_txn

READ_NAMES = frozenset({"read", "get"})
COMMON_NAMES = frozenset({"read", "write", "cas", "get", "put", "append", "txn", "remove"})  # shared by objects and databases of every kind


def normalize_op_names(history: History) -> None:
    """Normalize READ, Read and :read to read, for operation names that some model has. Translate Maelstrom's operations."""
    if not isinstance(history.ops, list):
        names = () if history.table is None else history.table.fs
        has_only_scalars = history.table is not None and history.table.shapes == {ATOM}  # Maelstrom's replies are objects
        if "broadcast" in names or ("echo" in names and "workload" not in history.header and not has_only_scalars):
            history.ops, history.table, history.columns = list(history.ops), None, None
            translate_ops(history)
        return  # names in columns are already lower-case
    known_names = COMMON_NAMES.union(*(model.own | model.words for model in known_models().values()))
    fs = {op.f for op in history.ops if op.f not in known_names}
    normalized = {f: word for f in fs if (word := f.strip().lstrip(":").lower()) in known_names}
    for op in history.ops if normalized else ():
        op.f = normalized.get(op.f, op.f) if op.is_client else op.f
    if any(op.f in ("broadcast", "echo") for op in history.ops[:SAMPLE_OPS]):
        history.table = history.columns = None
        translate_ops(history)


def infer_model(history: History) -> str:
    """Return the model as a value for `--as`, or "" if it is not certain."""
    if isinstance(model_name := history.header.get("model"), str):
        return model_name
    # A history in arrays is decoded on demand, so try a small sample first.
    if history.txns is not None and (name := _match_model(Seen(history, 100))):  # decoding more transactions would be slow
        return name
    if get_session_columns(history) is not None:  # its first transaction may write a million initial values
        sample = Seen(History(history.ops[2:102], history.header))
        if sample.micro_op and (name := _match_model(sample)):
            return name
    return _match_model(Seen(history, SAMPLE_OPS))


def _match_model(sample: Seen) -> str:
    """Return the name of the model that fits the sampled operations, or "".

    A model's `own` are operation names that only it has, and its `words` are all the names that it allows.
    """
    models = known_models()
    by_own_name = [name for name, model in models.items() if sample.fs & model.own]
    # 1. A unique name of a model that allows any other name.
    if certain := next((name for name in by_own_name if not models[name].words), ""):
        return certain
    # 2. A model that recognises the values.
    if fitting := next((name for name, model in models.items() if model.fits is not None and model.fits(sample)), ""):
        return fitting
    # 3. Among the models that allow all the names: one with a unique name, or else the only one.
    possible = list_possible_models(sample.fs)
    if certain := next((name for name in by_own_name if name in possible), ""):
        return certain
    if len(possible) == 1:
        return "" if models[possible[0]].never_guessed else possible[0]
    if possible or "txn" in sample.fs:  # transactions are recognised only by their micro-ops
        return ""
    return next(iter(by_own_name), "")  # its checker will report the operation that it does not know


def list_possible_models(fs: Collection[str]) -> list[str]:
    """Return the models whose declared operation names (`words`) include all of these."""
    return [name for name, model in known_models().items() if fs and model.words.issuperset(fs)]


def list_foreign_names(fs: Collection[str]) -> list[str]:
    """Return the names that probably keep a history from matching a model: those that no model has, or else the uncommon ones."""
    uncommon = [f for f in fs if f and f not in COMMON_NAMES]
    return [f for f in uncommon if not any(f in model.own | model.words for model in known_models().values())] or uncommon


def explain_read_only_history(history: History, model: str) -> str:
    """Return why a history of only reads cannot be checked, or "" if it can or has other operations.

    Without a write, nothing says what an object held at first, unless reads are compared with each other (as a bank's are).
    """
    reads_suffice = model in (models := known_models()) and models[model].reads_alone
    if reads_suffice or history.by_sessions or "model" in history.header or not all(map(_is_read_only, history.ops[:100])):
        return ""
    if not (
        _columns_have_only_reads(history)
        if history.table is not None or history.columns is not None or history.txns is not None
        else all(map(_is_read_only, history.ops))
    ):
        return ""
    first_read = next((op for op in history.ops if op.is_client and op.type == "ok" and _has_data(op.value)), None)
    if first_read is None:
        return "" if model else "the history has only reads, and none returned a value"
    model_name = f"--as {model}" if model else "--as MODEL"
    reason = f"the history has only reads, so the value that #{first_read.index} returned may be the initial state"
    return f"{reason}; to assume an empty initial state: {model_name}"


def _columns_have_only_reads(history: History) -> bool:
    if history.txns is None and (arrays := history.table or history.columns) is not None:
        return set(arrays.fs) <= READ_NAMES or ("txn" in arrays.fs and all(map(_is_read_only, history.ops)))
    return history.txns is not None and not history.txns.f.any()  # 0 is a read


def _is_read_only(op: Op) -> bool:
    return not op.is_client or op.f in READ_NAMES or (op.f in ("txn", "") and (op.value is None or is_read_txn(op.value)))


def _has_data(value: Any) -> bool:
    """Return whether a read's result has anything other than nulls."""
    if is_read_txn(value):
        return any(mop[2] not in (None, []) for mop in value)
    return strip_key(value, False) not in (None, [], {})
