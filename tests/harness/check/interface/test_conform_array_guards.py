"""A history in arrays is held to a signature by one call of each class, and is decoded only if that does not settle it."""

from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest

from splitbrain.harness.check.interface import conform as conforming
from splitbrain.harness.check.interface.conform import conform_history
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.check.interface.signature import Signature
from splitbrain.harness.check.witnesses.verify import check_conforming
from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.core.verdicts.verdict import Verdict
from splitbrain.harness.history.arrays import call_classes, tokens
from splitbrain.harness.history.arrays.call_classes import CallClass
from splitbrain.harness.history.history import History
from tests.harness.check.interface.conform_cases import OPERATIONS, build, conform, make_checker, named


class Arrays(History):
    """A history whose table is made up. `was_walked` says whether all its calls were asked for."""

    was_walked = False

    def calls(self, **options):
        self.was_walked = True
        return History(self.ops).calls(**options)


def make_arrays(*calls):
    history = Arrays(build(*calls).ops)
    history.table = "table"
    return history


@pytest.fixture
def classes(monkeypatch):
    monkeypatch.setattr(call_classes, "list_call_classes", classes := MagicMock())
    monkeypatch.setattr(conforming, "add_arrays", MagicMock())
    return classes


def classify(history, *flags):
    """Return a class for each call, with these of its flags set."""
    fields = {name: name in flags for name in CallClass._fields[1:]}
    return [CallClass(call, **fields) for call in History(history.ops).calls()]


@pytest.mark.parametrize(
    ("call", "flags", "is_settled"),
    [
        (("add", 1, "ok", 1), [], True),
        (("add", 1, "ok", 1), ["hidden_key"], True),
        (("add", named("a", 1), "ok", None), [], True),
        (("add", named("a", 1), "ok", None), ["hidden_key"], False),
        (("read", ["a", None], "ok", ["a", 1]), ["hidden_key"], False),
        (("write", [1], "ok", None), ["opaque_argument"], True),
        (("write", [1], "ok", [1]), ["opaque_result"], False),
        (("write", [1], "ok", [1]), ["opaque_result", "repeated"], True),
        (("write", [1], "info", [1]), ["opaque_result"], True),
        (("unheard", [1], "fail", [1]), ["opaque_result"], True),
        (("has", 1, "ok", [1, True]), ["opaque_result"], False),
        (("read", None, "ok", [1]), ["opaque_result"], True),
        (("read", [1], "ok", [1]), ["opaque_argument"], False),
        (("read", named("a"), "ok", 1), ["opaque_argument"], True),
        (("sum", 1, "ok", 1), ["opaque_argument"], True),
    ],
)
def test_a_class_stands_for_its_calls_unless_what_must_be_compared_is_opaque(classes, call, flags, is_settled):
    operations = {f: operation for f, operation in OPERATIONS.items() if f != "txn"}
    history = make_arrays(call)
    classes.return_value = classify(history, *flags)
    conform_history(make_checker(Signature(operations)), history)
    assert history.was_walked is not is_settled
    classes.assert_called_once_with("table", {"sum"})  # only its result has nothing to do with its argument


def test_all_calls_are_examined_if_there_are_no_classes_or_reads_share_a_placeholder(classes):
    history, classes.return_value = make_arrays(("add", 1)), None
    conform_history(make_checker(), history)
    shared = make_arrays(("read", [0, None], "ok", [1, 2, 3]))
    classes.return_value = classify(shared)
    conform_history(make_checker(Signature({"read": OPERATIONS["read"]}, keys="results")), shared)
    assert history.was_walked and shared.was_walked


@pytest.mark.parametrize(("members", "keyed"), [({}, "auto"), ({"keyed": "tuple"}, "tuple")])
def test_whole_values_are_classified_as_the_tokens_of_registers(classes, monkeypatch, members, keyed):
    monkeypatch.setattr(tokens, "view_as_registers", lambda table, keyed: (table, keyed))
    history = make_arrays(("add", ["a", 1]))
    classes.return_value = classify(history)
    conform_history(make_checker(Signature({"add": OPERATIONS["write"]}, whole_values=True), **members), history)
    assert (classes.call_args.args[0], history.was_walked) == (("table", keyed), False)


@pytest.mark.parametrize("call", [("write", None, "info", 5), ("add", "one")])
@pytest.mark.parametrize("is_run", [False, True])
def test_a_class_that_does_not_fit_is_reported_as_its_call_would_be(classes, call, is_run):
    history = make_arrays(call)
    classes.return_value = classify(history)
    with pytest.raises(HistoryError) as of_objects:
        conform(call, is_run=is_run)
    with pytest.raises(HistoryError) as of_arrays:
        conform_history(make_checker(), history, is_run=is_run)
    assert (str(of_arrays.value), history.was_walked) == (str(of_objects.value), False)


@pytest.mark.parametrize(("options", "gets_arrays"), [({}, True), ({"is_run": True}, False)])
def test_a_file_that_was_rewritten_gets_new_arrays(classes, options, gets_arrays):
    conform_history(make_checker(), history := build(("add", 1, "ok", False)), **options)
    assert [each.args for each in conforming.add_arrays.mock_calls] == [(history,)] * gets_arrays


@pytest.mark.parametrize("error", [HistoryError("no"), KeyError(), TypeError(), AttributeError()])
@pytest.mark.parametrize(("argument", "has_table", "is_misfit"), [("one", True, True), (1, True, False), ("one", False, False)])
def test_a_checker_that_fails_on_arrays_is_excused_only_by_a_call_that_does_not_fit(error, argument, has_table, is_misfit):
    history = make_arrays(("add", argument)) if has_table else build(("add", argument))
    checker = make_checker(check=MagicMock(side_effect=error))
    if is_misfit:
        assert [reason.code for reason in check_conforming(checker, history, CheckContext()).reasons] == ["malformed-history"]
    else:
        with pytest.raises(type(error)):
            check_conforming(checker, history, CheckContext())


@pytest.mark.parametrize(
    ("fields", "decodes", "valid"),
    [
        ({"keys": ""}, True, "unknown"),
        ({"keys": ""}, False, True),
        ({"keys": "named"}, True, True),
        ({"keys": "", "others": OPERATIONS["add"]}, True, True),
    ],
)
def test_values_that_only_the_checker_reads_are_examined_if_it_had_to_decode_them(fields, decodes, valid):
    history = SimpleNamespace(table="table", is_decoded=False, ops=build(("add", "one")).ops)

    def check(checker, history, context):
        history.is_decoded = decodes
        return Verdict(True)

    assert check_conforming(make_checker(Signature(OPERATIONS, **fields), check=check), history, CheckContext()).valid == valid
