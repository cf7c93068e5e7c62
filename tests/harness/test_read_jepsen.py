"""Reading Jepsen's other outputs (history.txt, logs of all versions, a run's folder), and values that are equal in Clojure."""

import json
import random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from splitbrain.harness.errors import HistoryError
from splitbrain.harness.history.edn import EdnError, forms
from splitbrain.harness.history.edn_quick import values
from splitbrain.harness.history.history import History
from splitbrain.harness.history.read import read_history
from splitbrain.harness.history.write import write_history
from splitbrain.harness.judge.case import Question
from splitbrain.harness.judge.judging import judge_path
from splitbrain.harness.op import Op
from tests.harness.fuzzing import EDN_TEXT, PATH
from tests.harness.history_samples import PLAIN_EDN, WANTED, rows, stored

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
SAID = [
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


def printed(history):
    return [(op.process, op.type, op.f, op.value) for op in history.ops]


def test_history_txt(tmp_path):
    history = read_history(stored(tmp_path, PRINTED))
    assert printed(history) == SAID
    assert [op.error for op in history.ops[4:]] == [":timeout", None, '[:conflict "tab\tand']
    with_blanks = PRINTED.replace("\t", "    ").replace("tab    and\na line", "")
    assert printed(read_history(stored(tmp_path, with_blanks))) == SAID  # an editor made blanks of the tabs
    assert printed(read_history(stored(tmp_path, PRINTED.replace("[1 2]", "[1\t2]")))) == SAID
    with pytest.raises(HistoryError, match="line 3: not an operation"):
        read_history(stored(tmp_path, PRINTED.replace("1	:invoke", "1	:began")))


@pytest.mark.parametrize("layout", LOGS)
def test_logs_of_all_years(tmp_path, layout):
    before, other = LOGS[layout]
    text = other * 200 + "".join(before + line + "\n" for line in PRINTED.splitlines()[:-1]) + "a line: x]\n" + other
    assert printed(read_history(stored(tmp_path, text))) == SAID
    cut = text[: text.index(':write\t"a b"\n') + 3]
    torn = read_history(stored(tmp_path, cut))
    assert printed(torn) == SAID[:5] and "incomplete" in torn.notes[0]
    with pytest.raises(HistoryError, match="not an operation"):
        read_history(stored(tmp_path, text.replace("0\t:ok", "0\tok")))


def test_a_structured_log(tmp_path):
    messages = [("jepsen.core", "Run"), *(("jepsen.util", line) for line in PRINTED.splitlines()[:-1])]
    events = [
        {"@timestamp": f"2026-01-01T00:00:00.{n:03}Z", "message": text, "logger_name": name} for n, (name, text) in enumerate(messages)
    ]
    history = read_history(stored(tmp_path, "\n".join(map(json.dumps, events)) + "\n"))
    assert printed(history) == SAID and history.ops[3].time - history.ops[0].time == 3 * 10**6


def test_half_a_number_at_the_end_accuses_nobody(tmp_path):
    text = "0\t:invoke\t:write\t12\n0\t:ok\t:write\t12\n1\t:invoke\t:read\tnil\n1\t:ok\t:read\t12"
    assert len(read_history(stored(tmp_path, text))) == 4 and read_history(stored(tmp_path, text)).notes == []
    cut = read_history(stored(tmp_path, text[:-1]))
    assert len(cut) == 3 and "a truncated number" in cut.notes[0]
    assert len(read_history(stored(tmp_path, text[:-2] + "7"))) == 4  # 7 is no prefix of another value, so it is kept


def test_a_jepsen_runs_folder(tmp_path):
    (tmp_path / "jepsen.log").write_text(LOGS["2018"][0] + "0\t:invoke\t:read\tnil\n")
    assert len(read_history(tmp_path)) == 1
    (tmp_path / "history.edn").write_text("")  # it crashed while it wrote this
    assert len(read_history(tmp_path)) == 1
    (tmp_path / "history.edn").write_text(PLAIN_EDN.replace("{:index", "#jepsen.history.Op{:index"))
    assert rows(read_history(tmp_path)) == WANTED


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
def test_a_value_that_is_equal_in_clojure_is_the_one_that_was_written(tmp_path, written, read, equal):
    register = "\n".join([
        f"{{:process 0, :type :invoke, :f :write, :value {written}}}",
        f"{{:process 0, :type :ok, :f :write, :value {written}}}",
        "{:process 1, :type :invoke, :f :read, :value nil}",
        f"{{:process 1, :type :ok, :f :read, :value {read}}}",
    ])  # fmt: skip
    assert judge_path(stored(tmp_path, register), Question(as_model="register")).valid is equal
    added = "{:process 2, :type :invoke, :f :add, :value 7}\n{:process 2, :type :ok, :f :add, :value 7}\n"
    elements = added + register.replace(":write", ":add").replace(f":f :read, :value {read}", f":f :read, :value #{{7 {read}}}")
    assert judge_path(stored(tmp_path, elements), Question(as_model="set-full")).valid is equal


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


@settings(max_examples=500, deadline=None)
@given(st.one_of(EDN, EDN_TEXT, st.lists(EDN, max_size=3).map("\n".join)))
def test_the_quick_parser_and_the_exact_one_agree(text):
    found = []
    for parse in (values, lambda data: [value for _, value in forms(data)]):
        try:
            found.append(parse(text.encode()))
        except EdnError as error:
            found.append((str(error), error.offset))
    assert found[0] == found[1] and repr(found[0]) == repr(found[1])


@settings(max_examples=300, deadline=None)
@given(
    st.recursive(
        st.sampled_from(["a", "b", "a b", "read", "r", 1, None]),
        lambda inner: st.one_of(st.lists(inner, max_size=3), st.dictionaries(st.sampled_from(["a", "b", "r", "key"]), inner, max_size=2)),
        max_leaves=8,
    )
)
def test_strings_of_json_come_back_from_edn(value):  # fmt: skip
    """Map keys are written as keywords, but must not make equal strings count as ambiguous."""
    history = History([Op(0, 0, 0, "invoke", "write", value), Op(1, 0, 0, "ok", "write", value)])
    write_history(history, PATH.with_suffix(".edn"))
    assert [op.value for op in read_history(PATH.with_suffix(".edn")).ops] == [value] * 2


def test_sets_in_any_order_are_one_value():
    rng = random.Random(5)
    elements = ["1", "2.5", ":a", "nil", "true", "[1 2]", "{:a 1, :b 2}", "#{1 2}", '"z"', "-7"]
    seen = {repr(values(f"#{{{' '.join(rng.sample(elements, len(elements)))}}}".encode())) for _ in range(50)}
    assert len(seen) == 1


def edn_of(*ops):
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
        ("txn", "[[:r 0 nil]]", "[[:r 0 nil]]", "unknown", "none found anything"),
        ("txn", "[[:r 0 nil]]", "[[:r 0 7]]", "unknown", "only reads"),
        ("txn", "[[:r 0 nil]]", "[[:r 0 [1 2]]]", "unknown", "--as list-append"),
    ],
)
def test_reads_alone_accuse_nobody(tmp_path, f, asked, given, valid, says):
    path = stored(tmp_path, edn_of((0, "invoke", f, asked), (0, "ok", f, given)))
    results = judge_path(path, Question())
    assert results.valid == valid and says in results.reason, results
    if "--as " in says:
        assert judge_path(path, Question(as_model=says.split()[1])).valid is False  # the hint works


def test_what_is_written_into_something_and_read_as_a_whole_is_no_register(tmp_path):
    text = edn_of((0, "invoke", "write", "[:x 1]"), (0, "ok", "write", "[:x 1]"), (1, "invoke", "read", "nil"), (1, "ok", "read", "{:x 1}"))
    assert "must be named" in judge_path(stored(tmp_path, text), Question()).error
