"""Enforces a checker's signature (signature.py), so that no value of a history is ignored without a word.

Each call is in its declared form, or is rewritten to it, or is reported with its line and the expected shape. These forms are rewritten:

    cas [1, 2] -> ok false     an update that was refused     cas [1, 2] -> fail
    write null -> ok 5         the value is known afterwards  write 5 -> ok 5
    read "a" -> ok ["a", 1]    the argument is the key        read ["a", null] -> ok ["a", 1]

An update may complete with its argument, null, true or [argument, true]. A query may be invoked with its own result, as Knossos writes it.
The value of a `fail` or `info` completion is not examined, since it is no result.

A history in arrays is checked by the same code, on one call of each class (call_classes.py). All its ops are decoded only if some must be
rewritten, or if a class does not determine the answer.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Any

import msgspec

from splitbrain.harness.check.interface.keyed_txns import merge_independent_keys
from splitbrain.harness.check.interface.op_names import suggest_renaming
from splitbrain.harness.check.interface.signature import NULL, Operation, Shape, Signature, get_signature
from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.core.op import FAIL, INFO, OK, Op
from splitbrain.harness.core.util.formatting import shorten
from splitbrain.harness.history.arrays.code_layout import NULL as NULL_CODE
from splitbrain.harness.history.arrays.reading import add_arrays
from splitbrain.harness.history.history import Call, History
from splitbrain.harness.history.keys import has_named_key, has_tuple_results, is_keyed_by_tuples, is_keyed_txn, is_pair

if TYPE_CHECKING:
    from splitbrain.harness.history.arrays.call_classes import CallClass
    from splitbrain.harness.history.arrays.table import Table
    from splitbrain.harness.history.arrays.txn_columns import TxnColumns

REFUSED, FILLED, KEY_ALONE = (
    "an update that completed as ok with false was read as refused, like a fail",
    "an update that was invoked with null was given the value of its completion",
    "the argument of a read was taken as its key",
)
UNKNOWN_VALUE = (
    "its value is unknown, as such values are recorded only on completion",
    "record the value in the invocation, since an indeterminate operation may have taken effect",
)
AMBIGUOUS_VALUE = (
    "its result may be the value or an acknowledgement, as others are invoked with their values",
    "record the value in the invocation, or complete a write of null with null",
)
REFUSAL = "answered with false"  # the error of an ok that became a fail
MAX_SHOWN_CHARS = 60
EXACT_TYPES = frozenset({int, str, type(None)})  # equal values of these types have the same type
_NO_KEY: Any = object()


def conform_history(checker: object, history: History, *, is_run: bool = False) -> None:
    """Rewrite the history's ops, in place, to the checker's signature, and note that. Raise HistoryError for a call that does not fit."""
    if (signature := get_signature(checker)) is None:
        return
    keyed = getattr(checker, "keyed", "auto")
    if signature.others is not None and signature.others.late and merge_independent_keys(history):
        add_arrays(history)
    if history.table is not None:
        from splitbrain.harness.history.arrays.call_classes import list_call_classes
        from splitbrain.harness.history.arrays.tokens import view_as_registers

        table = view_as_registers(history.table, keyed) if signature.whole_values else history.table
        unrelated = {f for f, each in signature.by_name().items() if each.result and each.argument is not NULL and not each.repeats}
        if (classes := list_call_classes(table, unrelated)) is not None:
            review = _Review(signature, [each.call for each in classes], keyed, is_run)
            if not review.changes and all(map(review.covers, classes)):
                review.check_late_values()
                if not review.has_txns or not any(map(review.count_null_writes, _iter_indeterminate(history.table))):
                    return
    elif (txns := history.txns) is not None:
        # Their reader has enforced the form of transactions. Only a write of null may still lack its value.
        if _takes_as_read(signature, txns, keyed) and not txns.f[txns.value == NULL_CODE].any():
            return
    elif not isinstance(history.ops, list):
        return  # the readers of sessions and of text files build the ops themselves
    review = _Review(signature, list(history.calls()), keyed, is_run)
    review.check_late_values()
    if review.changes:
        history.replace_ops(review.changes.values())
        for what, indices in review.rewritten.items():
            add_note = history.note_interpretation if what in (FILLED, KEY_ALONE) else history.notes.append
            add_note(f"{what} ({len(indices)} in all, first #{indices[0]})")
        if not is_run:
            add_arrays(history)


def _takes_as_read(signature: Signature, txns: TxnColumns, keyed: str) -> bool:
    """Return whether the signature takes transactions in the form that their reader has enforced: lists of micro-ops, without a key."""
    if signature.others is not None:
        return True
    # Among other operations, a `txn` whose writes may be late is multi-register's. Those of logs and watches have other micro-ops.
    txn = signature.by_name().get("txn")
    return txn is not None and txn.late and txns.holds_registers and keyed != "tuple"


def _iter_indeterminate(table: Table) -> Iterator[Op]:
    """Yield the invocations of a table's indeterminate calls, without decoding the others."""
    from splitbrain.harness.history.arrays.outline import KINDS

    calls = table.calls()
    assert calls is not None
    return table.iter_ops(calls.invoke[calls.outcome == KINDS[INFO]])


class _Review:
    """Checks calls against a signature. The constructor raises HistoryError for the first that does not fit.

    changes    index -> the op that replaces it
    rewritten  each kind of change -> the invocations that it concerns
    """

    def __init__(self, signature: Signature, calls: Sequence[Call], keyed: str, is_run: bool) -> None:
        self.signature, self.operations, self.is_run = signature, signature.by_name(), is_run
        self.changes: dict[int, Op] = {}
        self.rewritten: dict[str, list[int]] = {}
        self.queries = signature.list_queries()
        self.has_txns = (txn := self.operations.get("txn", signature.others)) is not None and txn.late
        self.tuples = self.named = False
        self.unused_key: Any = _NO_KEY
        if signature.keys:
            calls = self._detect_keys(calls, keyed)
        self.unknown_values: list[Call] = []  # indeterminate updates that were invoked with null
        self.calls = calls
        for call in calls:
            self._check_call(call)

    def _detect_keys(self, calls: Sequence[Call], keyed: str) -> Sequence[Call]:
        """Find how values carry keys, by the rules that the checkers use. Return the calls, rewritten if queries have the key alone."""
        self.named = any(has_named_key(call.invoke.value) for call in calls)
        if self.named or self.signature.keys == "named" or not calls:
            self.tuples = keyed == "tuple" and not self.named
            return calls
        queries = [call for call in calls if call.invoke.f in self.queries]
        if queries and all(type(call.invoke.value) in (int, str) for call in queries):
            calls = self._pair_lone_keys(calls, queries)
        invocations = [call.invoke for call in calls]
        self.tuples = keyed == "tuple" or is_keyed_txn(invocations[0].value) or is_keyed_by_tuples(invocations, self.queries)
        if self.tuples and self.signature.keys == "results":
            results = [self.changes.get(op.index, op) for call in queries for op in call if op is not None]
            if not has_tuple_results(results, self.queries):
                # Some tools invoke all reads with one [key, null], and get plain elements back.
                is_plain = not any(is_pair(op.value) and isinstance(op.value[1], list) for op in results)
                if is_plain and queries and all(call.invoke.value == queries[0].invoke.value for call in queries):
                    self.tuples, self.unused_key = False, queries[0].invoke.value
                elif wrong := next((call for call in queries if call.outcome == OK and not is_pair(_get_result(call))), None):
                    raise self._make_error(wrong, "its result is not [key, value]")
        return calls

    def _pair_lone_keys(self, calls: Sequence[Call], queries: Sequence[Call]) -> Sequence[Call]:
        """Give each query the value [key, null], and its result the key, if all other values are [key, value] too."""
        updates = [call.invoke for call in calls if call.invoke.f not in self.queries]
        if not updates or not all(is_pair(op.value) and (op.f != "cas" or is_pair(op.value[1])) for op in updates):
            return calls
        answered = [(invoke.value, done) for invoke, done in queries if done is not None and done.type == OK]
        # Either all results have the key, or none has. A result that is missing (null) is then reported.
        if not any(is_pair(done.value) and _is_same(done.value[0], key) for key, done in answered):
            for key, done in answered:
                self.changes[done.index] = msgspec.structs.replace(done, value=[key, done.value])
        for invoke, _ in queries:
            self._rewrite(KEY_ALONE, invoke, invoke, value=[invoke.value, None])
        return [Call(self.changes.get(invoke.index, invoke), done and self.changes.get(done.index, done)) for invoke, done in calls]

    def _rewrite(self, kind: str, invoke: Op, op: Op, **fields: Any) -> None:
        self.changes[op.index] = msgspec.structs.replace(op, **fields)
        self.rewritten.setdefault(kind, []).append(invoke.index)

    def _split(self, op: Op) -> tuple[Any, Any]:
        """Return an op's key, or _NO_KEY, and the rest of its value."""
        value = op.value
        if self.tuples:
            return (value[0], value[1]) if is_pair(value) else (_NO_KEY, value)
        return (value["key"], value.get("value")) if self.signature.keys and has_named_key(value) else (_NO_KEY, value)

    def _check_call(self, call: Call) -> None:
        invoke, done = call
        operation = self.operations.get(invoke.f, self.signature.others)
        if done is not None and done.f != invoke.f and done.f and (operation is not self.signature.others or done.f in self.operations):
            raise self._make_error(call, f"it completes as {done.f!r}", "a completion must have the f of its invocation, or none")
        if done is not None and done.type == FAIL:
            return  # it had no effect and observed nothing
        if operation is None:
            known = ", ".join(self.operations)
            known += "" if self.is_run else f"; {suggest_renaming(invoke.f)}"
            raise HistoryError(
                f"op {invoke.index}: this model has no operation {invoke.f!r}",
                way_out=f"available operations: {known}; or select another model with --as",
            )
        key, argument = self._split(invoke)
        if key is _NO_KEY and (self.tuples or self.named):
            raise self._make_error(call, "it has no key, but others do" if self.named else "its value is not [key, value]")
        if done is None or done.type != OK:
            if argument is None and operation.late and operation.result is None:
                self.unknown_values.append(call)
            elif (operation.argument is not NULL or operation.result is None) and not operation.argument.fits(argument):
                raise self._make_error(call, "its argument has another shape")
            return
        result_key, result = self._split(done)
        if result_key is not _NO_KEY and not _is_same(result_key, key):
            raise self._make_error(call, "it completes for another key")
        if self.named and result_key is _NO_KEY and isinstance(result, dict) and "key" in result:
            raise self._make_error(call, 'its completion has more than "key" and "value"')
        if operation.result is None:
            self._check_update(call, operation, argument, result)
        elif problem := self._find_problem(operation, operation.result, argument, result):
            raise self._make_error(call, problem)

    def _find_problem(self, operation: Operation, result_shape: Shape, argument: Any, result: Any) -> str:
        """Return what is wrong with the values of an operation that has a result, or ""."""
        if operation.argument is NULL:
            if argument is not None and not _is_same(argument, result) and argument != self.unused_key:
                return "the checker would ignore its argument"
        elif not operation.argument.fits(argument):
            return "its argument has another shape"
        if operation.repeats and _is_same(argument, result) and not isinstance(result, dict):
            return ""
        if not result_shape.fits(result):
            return "its result has another shape"
        if operation.repeats and is_pair(result) and not _is_same(result[0], argument):
            return "its result contradicts its argument"
        if operation.repeats and isinstance(argument, dict) and isinstance(result, dict):
            is_repeated = all(_is_same(value, result.get(name, value)) for name, value in argument.items())
            return "" if is_repeated else "its result contradicts its argument"
        return ""

    def _check_update(self, call: Call, operation: Operation, argument: Any, result: Any) -> None:
        """Check an update that completed as ok."""
        invoke, done = call
        assert done is not None
        if result is not None and not _is_same(argument, result):
            answer = result[1] if is_pair(result) and _is_same(result[0], argument) else result
            needs_value = argument is None and operation.late
            if needs_value and type(answer) is not bool and operation.argument.fits(result):
                self._fill(invoke, result)
                return
            if type(answer) is not bool or needs_value:  # after null, a boolean may be the value or the answer
                raise self._make_error(call, "the checker would ignore its result")
            if not answer:
                self._rewrite(REFUSED, invoke, done, type=FAIL, value=invoke.value, error=REFUSAL)
                return
        if not operation.argument.fits(argument):
            raise self._make_error(call, "its argument has another shape")

    def _fill(self, invoke: Op, argument: Any) -> None:
        key, _ = self._split(invoke)
        value = argument if key is _NO_KEY else [key, argument] if self.tuples else {"key": key, "value": argument}
        self._rewrite(FILLED, invoke, invoke, value=value)

    def check_late_values(self) -> None:
        """Raise HistoryError if it is not certain what an update or a micro-op that was invoked with null wrote."""
        filled = {index: self._split(self.changes[index])[1] for index in self.rewritten.get(FILLED, ())}
        if filled:
            given = {(op.f, type(value)) for op, _ in self.calls if (value := self._split(op)[1]) is not None}
            # Beside ordinary writes, one of null may be a delete that answers "OK" or a number of rows.
            for call in (call for call in self.calls if call.invoke.index in filled and any(f == call.invoke.f for f, _ in given)):
                if (value := filled[call.invoke.index]) in (0, 1) or (call.invoke.f, type(value)) not in given:
                    raise self._make_error(call, *AMBIGUOUS_VALUE)
        types = set(map(type, filled.values()))  # an indeterminate update's completion of another type may be an error message
        for call in self.unknown_values:
            value = None if call.completion is None else self._split(call.completion)[1]
            if type(value) in types:
                self._fill(call.invoke, value)
            elif filled or value is not None:
                raise self._make_error(call, *UNKNOWN_VALUE)
        if self.has_txns:
            self._check_indeterminate_writes()

    def _check_indeterminate_writes(self) -> None:
        """Report an indeterminate transaction with a write of null, if it or a committed one gets such a value from its completion."""
        count = self.count_null_writes
        crashed = [call for call in self.calls if call.outcome == INFO and count(call.invoke)]
        if self.signature.others is not None:  # these checkers take the values of an info
            crashed = [call for call in crashed if _get_result(call) is None or count(call.completion)]
        answered = (call for call in self.calls if call.outcome == OK or (call.outcome == INFO and self.signature.others is None))
        if crashed and any(isinstance(self._split(done)[1], list) and count(invoke) > count(done) for invoke, done in answered if done):
            raise self._make_error(crashed[0], *UNKNOWN_VALUE)

    def count_null_writes(self, op: Op | None) -> int:
        """Return how many micro-ops of an op write null."""
        mops = value if op is not None and isinstance(value := self._split(op)[1], list) else ()
        return sum(isinstance(mop, list) and len(mop) == 3 and mop[2] is None and mop[0] in ("w", "write", "append") for mop in mops)

    def covers(self, members: CallClass) -> bool:
        """Return whether all calls of a class fit if its first call does."""
        if self.unused_key is not _NO_KEY or (members.hidden_key and (self.tuples or self.named)):
            return False
        operation = self.operations.get(members.call.invoke.f, self.signature.others)
        if operation is None or members.call.outcome != OK or members.repeated:
            return True
        if operation.result is None or operation.repeats:
            return not members.opaque_result
        # With a null argument, it is the key that is opaque: a token, which the class has compared.
        return not (operation.argument is NULL and members.opaque_argument) or self._split(members.call.invoke)[1] is None

    def _make_error(self, call: Call, problem: str, hint: str = "") -> HistoryError:
        """Return the error for a call: its lines, the problem, and what its operation must look like."""
        invoke, done = call
        completion = f"op {done.index} completes it as {done.type} with {_show(done.value)}" if done is not None else "it never completes"
        message = f"op {invoke.index} invokes {invoke.f} with {_show(invoke.value)}, and {completion}: {problem}"
        if not hint and (operation := self.operations.get(invoke.f, self.signature.others)) is not None:
            result = "its argument, null, true, or false if it was refused" if operation.result is None else operation.result.text
            key = ", each as the v of [k, v]" if self.tuples else ', each as the v of {"key": k, "value": v}' if self.named else ""
            advice = "check what the client returns" if self.is_run else "check what the client recorded, or select another model with --as"
            if not self.is_run and invoke.f not in (*self.operations, "txn", ""):  # it was taken for a transaction
                advice = suggest_renaming(invoke.f)
            hint = f"{invoke.f} takes {operation.argument.text} and completes with {result}{key}; {advice}"
        return HistoryError(message, way_out=hint)


def _get_result(call: Call) -> Any:
    return None if call.completion is None else call.completion.value


def _is_same(one: Any, other: Any) -> bool:
    """Return whether two values are equal, and of the same types: 1, 1.0 and true differ."""
    if one is other or one != other:
        return one is other
    if not isinstance(one, dict | list):
        return type(one) is type(other)
    items, other_items = (one.values(), [other[name] for name in one]) if isinstance(one, dict) else (one, other)
    return EXACT_TYPES.issuperset(map(type, (*items, *other_items))) or all(map(_is_same, items, other_items))


def _show(value: Any) -> str:
    return shorten(msgspec.json.encode(value, enc_hook=str).decode(), MAX_SHOWN_CHARS)
