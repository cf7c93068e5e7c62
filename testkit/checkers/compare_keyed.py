"""Generates histories of independent keys, and compares a checker's result from a table with the one op by op."""

import msgspec

from splitbrain.harness.check.witnesses.verify import check_and_verify
from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.settings.registry import find
from splitbrain.harness.history.history import History
from testkit.checkers.tables import with_table
from testkit.twins.play import NODES

OUTCOMES = ["ok"] * 8 + ["fail", "info", "info"]


def make_checker(name, **options):
    return find("checkers", name)(**options)


def judge(checker, history, context):
    try:
        return msgspec.json.encode(check_and_verify(checker, history, context))
    except HistoryError as error:
        return str(error)
    except (KeyError, TypeError, AttributeError) as error:  # the shop's rules trust the workload's values
        assert checker.name == "orders"
        return type(error).__name__


def compare(checker, ops, context, seen):
    """Assert that both paths agree, and count the verdict if the table's ops were not all decoded."""
    large = with_table(History(ops))
    result = judge(checker, large, context)
    assert result == judge(checker, History(ops), context)
    if isinstance(result, bytes) and not large.is_decoded:
        verdict = msgspec.json.decode(result)
        assert "verifier" not in verdict.get("reason", "")
        seen.update([verdict["valid"], *verdict.get("counts", ())])


def generate(dice, keys, calls, choose):
    """Return overlapping calls with random outcomes. `choose(key)` gives (f, asked, given, ext), without the key."""
    ops = []
    for group in range(0, keys, 2):
        pending = {}
        for _ in range(2 * calls):
            process, key = 3 * group + dice.randrange(3), group + dice.randrange(2)
            if process not in pending:
                f, asked, given, ext = choose(key)
                pending[process] = f, {"key": f"k{key}", "value": given}, ext
                ops.append(Op(len(ops), 7 * len(ops), process, "invoke", f, {"key": f"k{key}", "value": asked}, None, NODES[process % 3]))
            while pending and dice.random() < 0.7:
                f, value, ext = pending.pop(process := dice.choice(list(pending)))
                ops.append(Op(len(ops), 7 * len(ops), process, dice.choice(OUTCOMES), f, value, None, NODES[process % 3], ext))
    return ops
