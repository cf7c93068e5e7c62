"""Reading Jepsen's other outputs (history.txt, logs of all versions, a run's folder), and values that are equal in Clojure."""

import json
import random

import pytest
from hypothesis import strategies as st

from splitbrain.harness.check.checking import check_path
from splitbrain.harness.check.jobs.case import CheckRequest
from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.core.op import Op
from splitbrain.harness.history.history import History
from splitbrain.harness.history.jepsen.edn import EdnError, parse_forms
from splitbrain.harness.history.jepsen.edn_fast import parse_edn_values
from splitbrain.harness.history.read import read_history
from splitbrain.harness.history.write import write_history
from tests.harness.history.fuzzing import EDN_TEXT, PATH, fuzz
from tests.harness.history.history_samples import EXPECTED_OPS, PLAIN_EDN, to_rows, write_history_file

PRINTED = """\
0	:invoke	:cas	[1 2]
:nemesis	:info	:start	{"n1" #{"n2" "n3"}}
1	:invoke	:read	nil
0	:ok	:cas	[1 2]
1	:info	:read	nil	:timeout
2	:invoke	:write	"a b"
2	:fail	:write	"a b"	[:conflict "tab	and
a line: x"]
"""
PRINTED_OPS = [
    (0, "invoke", "cas", [1, 2]),
    (":nemesis", "info", "start", {"n1": ["n2", "n3"]}),
    (1, "invoke", "read", None),
    (0, "ok", "cas", [1, 2]),
    (1, "info", "read", None),
    (2, "invoke", "write", "a b"),
    (2, "fail", "write", "a b"),
]
DATE = "2018-03-02 09:10:11,101{GMT}\t"
LOGS = {
    "2014": ("INFO  jepsen.util - ", "INFO  jepsen.core - Everything looks good\n"),
    "2016": ("INFO 10:11:12 jepsen.util - ", "INFO 10:11:12 jepsen.core - Running test:\n{:name \"x\"}\n"),
    "console": ("INFO [2026-03-02 09:10:11,101] jepsen worker 0 - jepsen.util ", "INFO [2026-03-02 09:10:11,101] main - jepsen.cli Go\n"),
    "2018": (DATE + "INFO\t[jepsen worker 0] jepsen.util: ", DATE + "WARN\t[main] jepsen.util: 3 nodes up\n"),
    "2026": (DATE + "INFO\t[jepsen worker 0] jepsen.print: ", DATE + "INFO\t[main] jepsen.core: Run\n"),
}  # fmt: skip


def to_tuples(history):
    return [(op.process, op.type, op.f, op.value) for op in history.ops]


def test_history_txt(tmp_path):
    history = read_history(write_history_file(tmp_path, PRINTED))
    assert to_tuples(history) == PRINTED_OPS
    assert [op.error for op in history.ops[4:]] == [":timeout", None, '[:conflict "tab\tand']
    with_blanks = PRINTED.replace("\t", "    ").replace("tab    and\na line", "")
    assert to_tuples(read_history(write_history_file(tmp_path, with_blanks))) == PRINTED_OPS  # an editor made blanks of the tabs
    assert to_tuples(read_history(write_history_file(tmp_path, PRINTED.replace("[1 2]", "[1\t2]")))) == PRINTED_OPS
    with pytest.raises(HistoryError, match="line 3: not an operation"):
        read_history(write_history_file(tmp_path, PRINTED.replace("1	:invoke", "1	:began")))


@pytest.mark.parametrize("layout", LOGS)
def test_log_layouts_of_all_jepsen_versions_are_read(tmp_path, layout):
    before, other = LOGS[layout]
    text = other * 200 + "".join(before + line + "\n" for line in PRINTED.splitlines()[:-1]) + "a line: x]\n" + other
    assert to_tuples(read_history(write_history_file(tmp_path, text))) == PRINTED_OPS
    cut = text[: text.index(':write\t"a b"\n') + 3]
    torn = read_history(write_history_file(tmp_path, cut))
    assert to_tuples(torn) == PRINTED_OPS[:5] and "incomplete" in torn.notes[0]
    with pytest.raises(HistoryError, match="not an operation"):
        read_history(write_history_file(tmp_path, text.replace("0\t:ok", "0\tok")))


def test_a_structured_log(tmp_path):
    messages = [("jepsen.core", "Run"), *(("jepsen.util", line) for line in PRINTED.splitlines()[:-1])]
    events = [
        {"@timestamp": f"2026-01-01T00:00:00.{n:03}Z", "message": text, "logger_name": name} for n, (name, text) in enumerate(messages)
    ]
    history = read_history(write_history_file(tmp_path, "\n".join(map(json.dumps, events)) + "\n"))
    assert to_tuples(history) == PRINTED_OPS and history.ops[3].time - history.ops[0].time == 3 * 10**6


def test_truncated_final_number_is_dropped(tmp_path):
    text = "0\t:invoke\t:write\t12\n0\t:ok\t:write\t12\n1\t:invoke\t:read\tnil\n1\t:ok\t:read\t12"
    assert len(read_history(write_history_file(tmp_path, text))) == 4 and read_history(write_history_file(tmp_path, text)).notes == []
    cut = read_history(write_history_file(tmp_path, text[:-1]))
    assert len(cut) == 3 and "a truncated number" in cut.notes[0]
    assert len(read_history(write_history_file(tmp_path, text[:-2] + "7"))) == 4  # 7 is no prefix of another value, so it is kept


def test_a_jepsen_runs_folder(tmp_path):
    (tmp_path / "jepsen.log").write_text(LOGS["2018"][0] + "0\t:invoke\t:read\tnil\n")
    assert len(read_history(tmp_path)) == 1
    (tmp_path / "history.edn").write_text("")  # it crashed while it wrote this
    assert len(read_history(tmp_path)) == 1
    (tmp_path / "history.edn").write_text(PLAIN_EDN.replace("{:index", "#jepsen.history.Op{:index"))
    assert to_rows(read_history(tmp_path)) == EXPECTED_OPS


EQUAL = [
    ("#{1 2 3}", "#{3 1 2}"),
    ("#{:b #{2 1} [1] nil 1.5}", "#{1.5 nil (1) :b #{1 2}}"),
    ("{:a 1 :b #{1 2}}", "{:b #{2 1}, :a 1}"),
    ("{{:x 1 :y 2} 1}", "{{:y 2 :x 1} 1}"),
    ("{#{1 2} 1}", "{#{2 1} 1}"),
    ("[1 2]", "(1 2)"),
    ("1", "1N"),
    ("123456789012345678901234567890", "123456789012345678901234567890N"),
    ("2/4", "1/2"),
    ("4/2", "2"),
    ("1.50M", "1.5M"),
    ("8M", "8.0M"),
    ("0.10000000000000000000000000000000010M", "0.1000000000000000000000000000000001M"),
    ("[\\c]", "[\\c ]"),
    ("\\a", "\\u0061"),
    ("#:acc{:id 1, :_/n 2}", "{:acc/id 1 :n 2}"),
    ('"\\u00e4"', '"\u00e4"'),
    ("^{:line 7} [1 ^:odd {:a 2}]", "[1 {:a 2}]"),
]
UNEQUAL = [("1", "1.0"), ("#{1 2}", "#{1 3}"), ("[1 2]", "[2 1]"), ("{:a 1}", "{:a 2}"), ("1/2", "0.5"), ("nil", "false"), ("[]", "nil"),
           (":a", '"a"'), ('"a b"', "[:a b]"), ("{:k :a}", '{:k "a"}'), ("[:a :b]", '[:a "b"]'),
           ("0.10000000000000000000000000000000010M", "0.1M"), ("\\newline", "\\n")]  # fmt: skip


@pytest.mark.parametrize(("written", "read", "equal"), [(*pair, True) for pair in EQUAL] + [(*pair, False) for pair in UNEQUAL])
def test_values_compare_as_in_clojure(tmp_path, written, read, equal):
    register = "\n".join([
        f"{{:process 0, :type :invoke, :f :write, :value {written}}}",
        f"{{:process 0, :type :ok, :f :write, :value {written}}}",
        "{:process 1, :type :invoke, :f :read, :value nil}",
        f"{{:process 1, :type :ok, :f :read, :value {read}}}",
    ])  # fmt: skip
    valid = "unknown" if (written, read) == ("1", "1.0") else equal  # they differ, but only in type, which points at the client
    assert check_path(write_history_file(tmp_path, register), CheckRequest(as_model="register")).valid == valid
    added = "{:process 2, :type :invoke, :f :add, :value 7}\n{:process 2, :type :ok, :f :add, :value 7}\n"
    elements = added + register.replace(":write", ":add").replace(f":f :read, :value {read}", f":f :read, :value #{{7 {read}}}")
    assert check_path(write_history_file(tmp_path, elements), CheckRequest(as_model="set-full")).valid == valid


ATOMS = st.sampled_from(["1", "-2", "3.5", "nil", "true", ":a", ":b/c", '"x"', '"a b"', "sym", "7N", "1/3", "2.50M"])
EDN = st.recursive(
    ATOMS,
    lambda inner: st.one_of(
        st.lists(inner, max_size=4).map(lambda items: f"[{' '.join(items)}]"),
        st.lists(inner, max_size=4, unique=True).map(lambda items: f"#{{{', '.join(items)}}}"),
        st.dictionaries(st.sampled_from([":k", ":l", "1", '"m"', "[1]"]), inner, max_size=3).map(
            lambda entries: f"{{{', '.join(f'{key} {value}' for key, value in entries.items())}}}"
        ),
    ),
    max_leaves=12,
)


@fuzz(500, st.one_of(EDN, EDN_TEXT, st.lists(EDN, max_size=3).map("\n".join)))
def test_fast_edn_parser_matches_full_parser(text):
    found = []
    for parse in (parse_edn_values, lambda data: [value for _, value in parse_forms(data)]):
        try:
            found.append(parse(text.encode()))
        except EdnError as error:
            found.append((str(error), error.offset))
    assert found[0] == found[1] and repr(found[0]) == repr(found[1])


@fuzz(
    300,
    st.recursive(
        st.sampled_from(["a", "b", "a b", "read", "r", 1, None]),
        lambda inner: st.one_of(st.lists(inner, max_size=3), st.dictionaries(st.sampled_from(["a", "b", "r", "key"]), inner, max_size=2)),
        max_leaves=8,
    ),
)
def test_json_strings_survive_edn_round_trip(value):  # fmt: skip
    """Map keys are written as keywords, but must not make equal strings count as ambiguous."""
    history = History([Op(0, 0, 0, "invoke", "write", value), Op(1, 0, 0, "ok", "write", value)])
    write_history(history, PATH.with_suffix(".edn"))
    assert [op.value for op in read_history(PATH.with_suffix(".edn")).ops] == [value] * 2


def test_sets_in_any_order_are_one_value():
    rng = random.Random(5)
    elements = ["1", "2.5", ":a", "nil", "true", "[1 2]", "{:a 1, :b 2}", "#{1 2}", '"z"', "-7"]
    seen = {repr(parse_edn_values(f"#{{{' '.join(rng.sample(elements, len(elements)))}}}".encode())) for _ in range(50)}
    assert len(seen) == 1


def to_edn_lines(*ops):
    return "".join(f"{{:process {process}, :type :{type_}, :f :{f}, :value {value}}}\n" for process, type_, f, value in ops)


@pytest.mark.parametrize(
    ("f", "asked", "given", "valid", "says"),
    [
        ("read", "[[:r 0 nil] [:r 1 nil]]", "[[:r 0 nil] [:r 1 nil]]", "unknown", "nothing was observed"),
        ("read", "[[:r 0 nil] [:r 1 nil]]", "[[:r 0 1] [:r 1 nil]]", "unknown", "--as long-fork"),
        ("read", "nil", "{0 10, 1 nil}", "unknown", "only reads"),
        ("read", "nil", "{0 10, 1 2}", True, "no total was given"),
        ("read", "nil", "#{1 2}", "unknown", "only reads"),
        ("read", "nil", "5", "unknown", "--as register"),
        ("read", "nil", "nil", "unknown", "nothing was observed"),
        ("txn", "[[:r 0 nil]]", "[[:r 0 nil]]", "unknown", "none returned a value"),
        ("txn", "[[:r 0 nil]]", "[[:r 0 7]]", "unknown", "only reads"),
        ("txn", "[[:r 0 nil]]", "[[:r 0 [1 2]]]", "unknown", "--as list-append"),
    ],
)
def test_read_only_history_is_never_invalid_by_default(tmp_path, f, asked, given, valid, says):
    path = write_history_file(tmp_path, to_edn_lines((0, "invoke", f, asked), (0, "ok", f, given)))
    results = check_path(path, CheckRequest())
    assert results.valid == valid and says in results.reason, results
    if "--as " in says:
        assert check_path(path, CheckRequest(as_model=says.split()[1])).valid is False  # the hint works


def test_partial_writes_with_whole_reads_are_not_inferred_as_register(tmp_path):
    text = to_edn_lines(
        (0, "invoke", "write", "[:x 1]"), (0, "ok", "write", "[:x 1]"), (1, "invoke", "read", "nil"), (1, "ok", "read", "{:x 1}")
    )
    assert "must be named" in check_path(write_history_file(tmp_path, text), CheckRequest()).error
