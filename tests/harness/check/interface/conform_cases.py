"""A signature with each kind of operation, and builders of the histories that are conformed to it."""

from splitbrain.harness.check.interface.conform import conform_history
from splitbrain.harness.check.interface.signature import ANY, BOOLEAN, INTEGER, VALUE, Operation, Shape, Signature, list_of, record, row
from splitbrain.harness.core.op import Op
from splitbrain.harness.history.history import History

TXN = Operation(list_of(ANY), list_of(ANY), late=True)
EXPECTED = Shape("[old, new]", row(ANY, ANY).fits, row(VALUE, ANY).convert)
OPERATIONS = {
    "write": Operation(VALUE, late=True),
    "put": Operation(INTEGER, late=True),
    "add": Operation(INTEGER),
    "cas": Operation(row(ANY, VALUE), compares=EXPECTED),
    "read": Operation(result=VALUE),
    "count": Operation(result=INTEGER),
    "has": Operation(INTEGER, BOOLEAN | row(INTEGER, BOOLEAN), repeats=True),
    "take": Operation(record(id=INTEGER), record(got=INTEGER), repeats=True),
    "sum": Operation(INTEGER, INTEGER),
    "txn": TXN,
}
SIGNATURE = Signature(OPERATIONS)


def build(*calls):
    """Each call is (f, argument, outcome, result), or (f, argument) if it never completes."""
    ops = []
    for process, (f, argument, *completion) in enumerate(calls):
        ops.append(Op(len(ops), len(ops), process, "invoke", f, argument))
        if completion:
            type_, result, *other_f = completion
            ops.append(Op(len(ops), len(ops), process, type_, *other_f or [f], result))
    return History(ops)


def conform(*calls, signature=SIGNATURE, keyed="auto", is_run=True):
    history = build(*calls)
    conform_history(type("Checker", (), {"signature": signature, "keyed": keyed})(), history, is_run=is_run)
    return history


def named(key, value=None):
    return {"key": key, "value": value}


def make_checker(signature=SIGNATURE, **members):
    return type("Checker", (), {"signature": signature} | members)()
