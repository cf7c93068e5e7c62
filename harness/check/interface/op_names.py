"""Renames and skips a file's operations: those that the user names, and two that Jepsen suites add to the standard workloads.

    final-read  a read, and a final one, as in ClickHouse Keeper's counter
    init        creates an empty object before its first use, as in Tendermint's set

A skipped op goes to a process that is no client, so all others keep their numbers. Each change is noted in the verdict.
"""

from __future__ import annotations

import shlex
from collections.abc import Collection, Hashable, Mapping
from typing import Any

import msgspec

from splitbrain.harness.core.op import FAIL, INFO, SKIPPED_PROCESS, Op
from splitbrain.harness.history.history import Call, History
from splitbrain.harness.history.keys import has_named_key, is_pair, strip_key
from splitbrain.harness.history.values import to_hashable

FINAL_READS = frozenset({"final-read", "final_read", "read-final", "read_final"})
INIT = "init"
NOTE_PREFIX = "the operation "


def suggest_renaming(f: str) -> str:
    """Return the hint for an operation that no model has."""
    return f"if {f} changes no data, add --skip {shlex.quote(f)}; if it is another operation, add --rename {shlex.quote(f'{f}=NAME')}"


def list_names(history: History) -> set[str]:
    """Return the names of the clients' operations. There are none for a history that is known to have only transactions."""
    if (arrays := history.table or history.columns) is not None:
        return set(arrays.fs)
    return {op.f for op in history.ops if op.is_client} if isinstance(history.ops, list) else set()


def apply_user_names(history: History, renamed: Mapping[str, str], skipped: Collection[str]) -> None:
    """Apply --skip and --rename."""
    if not renamed and not skipped:
        return
    calls, changed = list(history.calls()), list[Op]()
    for f in dict.fromkeys([*skipped, *renamed]):
        chosen = [call for call in calls if call.invoke.f == f]
        if not chosen:
            history.note_interpretation(f"{NOTE_PREFIX}{f} does not occur, so nothing was skipped or renamed for it")
        elif f in skipped:
            changed += _change(history, chosen, "was skipped", process=SKIPPED_PROCESS)
        else:
            changed += _change(history, chosen, f"was read as {renamed[f]}", f=renamed[f])
    history.replace_ops(changed)


def apply_suite_names(history: History) -> list[Any]:
    """Translate final-read and skip init. Return the keys whose init has an unknown outcome; None stands for the only object."""
    names = list_names(history)
    for f in sorted(names & FINAL_READS):
        reads = _change(history, [call for call in history.calls() if call.invoke.f == f], "was taken as a final read", f="read")
        for op in reads:
            op.ext = {**(op.ext if isinstance(op.ext, dict) else {}), "final?": True}
        history.replace_ops(reads)
    if INIT not in names:
        return []
    calls = list(history.calls())
    inits = [call for call in calls if call.invoke.f == INIT]
    if not inits or not _only_set_up(inits, calls):
        return []
    history.replace_ops(_change(history, inits, "was skipped, as it precedes all use of its object", process=SKIPPED_PROCESS))
    return [_get_key(call.invoke) for call in inits if call.outcome == INFO]


def _only_set_up(inits: list[Call], calls: list[Call]) -> bool:
    """Return whether no init stores data, and each returned before the first other operation on its object began."""
    first_use: dict[Hashable, int] = {}
    for invoke, _ in calls:
        if invoke.f != INIT:
            first_use.setdefault(to_hashable(_get_key(invoke)), invoke.index)
            first_use.setdefault(to_hashable(None), invoke.index)  # an init without a key concerns all objects
    for call in inits:
        if call.outcome == FAIL:
            continue
        if any(strip_key(op.value, tuples=True) not in (None, [], {}) for op in call if op is not None):
            return False
        returned = (call.completion or call.invoke).index
        if first_use.get(to_hashable(_get_key(call.invoke)), returned) < returned:
            return False
    return True


def _get_key(op: Op) -> Any:
    if has_named_key(op.value):
        return op.value["key"]
    return op.value[0] if is_pair(op.value) else None


def _change(history: History, calls: list[Call], what: str, **fields: Any) -> list[Op]:
    """Return the ops of these calls, which have one name, with other fields. Note that in the history."""
    for first, _ in calls[:1]:
        history.note_interpretation(f"{NOTE_PREFIX}{first.f} {what} ({len(calls)} in all, first #{first.index})")
    return [msgspec.structs.replace(op, **fields) for call in calls for op in call if op is not None]
