"""In every shape of file, the fast path gives the same ops, verdict and witnesses as the general one, and it is really taken."""

import csv
import io
import random

import pytest

from splitbrain.harness import history as history_package
from splitbrain.harness.check import checking
from splitbrain.harness.check.jobs.case import CheckRequest
from splitbrain.harness.cli.commands.check_command import check_command
from splitbrain.harness.compiled.kernels import Kernel, _pack_argument
from splitbrain.harness.compiled.signatures import read_signatures
from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.history import mmap_reader
from splitbrain.harness.history.arrays import edn_lines
from splitbrain.harness.history.formats import jepsen_edn
from splitbrain.harness.history.raw_ops import FIELD_NAMES
from splitbrain.harness.history.read import read_history
from testkit.checkers import jepsen_file
from testkit.checkers.file_shapes import COMPRESSIONS, FIELDS, SYNTAXES, VALUES, write_shape
from testkit.checkers.jepsen_file import Key, Tagged
from tests.harness.history.both_paths import KINDS, ROUNDS, check_both_ways, generate_ops, make_all_large, read_both_ways


@pytest.fixture(autouse=True)
def all_are_large(monkeypatch):
    make_all_large(monkeypatch)


@pytest.fixture(autouse=True)
def _expect_only_listed_signatures(monkeypatch):
    """Fail at a call for which `prepare --kernels` would have no code. `python -m tools.kernel_signatures` lists it."""
    listed, call = {(name, each) for (_, name), signatures in read_signatures().items() for each in signatures}, Kernel.__call__

    def check_and_call(kernel, *arguments):
        assert (kernel.__name__, " ".join(_pack_argument(argument, [], []) for argument in arguments)) in listed
        return call(kernel, *arguments)

    monkeypatch.setattr(Kernel, "__call__", check_and_call)


@pytest.mark.slow
@pytest.mark.parametrize("syntax", SYNTAXES)
@pytest.mark.parametrize("kind", KINDS)
def test_every_shape_takes_the_fast_path_to_the_same_results(kind, syntax, tmp_path, monkeypatch):
    path, verdicts = tmp_path / "history", set()
    for values in VALUES:
        rng = random.Random(f"{kind} {syntax} {values}")
        ops, names = generate_ops(rng, kind), [values, *rng.sample(sorted(FIELDS), rng.randrange(3)), syntax]
        path.write_bytes(write_shape(ops))
        expected = checking.check_path(path, CheckRequest()).valid
        path.write_bytes(rng.choice([bytes, bytes, *COMPRESSIONS.values()])(write_shape(ops, *names)))
        assert read_both_ways(path), names
        verdict, route = check_both_ways(path, monkeypatch)
        assert verdict == expected, names
        # A register transaction that reads a list cannot be told from one on lists.
        assert route.startswith("fast path: ") or verdict is not True or (kind, values) == ("w", "lists"), (names, route)
        verdicts.add(verdict)
    assert True in verdicts


@pytest.mark.slow
@pytest.mark.parametrize("syntax", SYNTAXES)
def test_a_damaged_file_is_read_or_rejected_alike(syntax, tmp_path):
    path, taken = tmp_path / "history", 0
    for seed in range(ROUNDS):
        rng = random.Random(f"{syntax} {seed}")
        ops = generate_ops(rng, rng.choice(KINDS), 9)
        data = bytearray(write_shape(ops, rng.choice(sorted(VALUES)), rng.choice(sorted(FIELDS)), syntax))
        at = rng.randrange(len(data))
        if syntax == "test.jepsen":  # the checksums would hide the damage
            stream = bytearray(jepsen_file.encode_ops([(*list(op.values())[:6], {"node": op.get("node")}) for op in ops]))
            stream[rng.randrange(len(stream))] = rng.randrange(256)
            data = write_stream(bytes(stream))
        elif rng.random() < 0.15:
            del data[at:]
        else:
            data[at : at + rng.randrange(3)] = rng.choice([b"", *(bytes([byte]) for byte in b"09-,:[]{}()#\"' \\e.;^\xff\n\r\tN")])
        path.write_bytes(data)
        taken += read_both_ways(path)
    assert taken > ROUNDS // 20


@pytest.mark.slow
@pytest.mark.parametrize("syntax", ["JSON lines", "EDN with keywords", "CSV"])
@pytest.mark.parametrize("kind", ["cas", "append"])
def test_any_field_on_one_line_is_read_or_rejected_alike(kind, syntax, tmp_path):
    path, rng, taken = tmp_path / "history", random.Random(f"{kind} {syntax}"), 0
    for name in sorted(FIELD_NAMES):
        for spelling, value in [(name, False), (name, 5), (name.title(), False), (name, rng.choice([None, True, 1.0, "5", "null", [1]]))]:
            ops = generate_ops(random.Random(1), kind, 8)
            rng.choice([op for op in ops if op["type"] == "ok"])[spelling] = value
            path.write_bytes(SYNTAXES[syntax](ops))
            taken += read_both_ways(path)
    assert taken > 15


@pytest.mark.parametrize("word", ["null", "None", "NaN"])
def test_a_cell_with_a_null_key_has_no_key(word, tmp_path):
    (tmp_path / "h").write_text(f"process,type,f,key,value\n0,invoke,write,{word},1\n0,ok,write,{word},1\n")
    assert read_both_ways(tmp_path / "h")
    assert [op.value for op in read_history(tmp_path / "h").ops] == [1, 1]


@pytest.mark.parametrize("syntax", [name for name in SYNTAXES if "JSON" in name or "EDN" in name])
def test_a_mapped_file_is_read_alike_whatever_surrounds_its_lines(syntax, tmp_path, monkeypatch):
    monkeypatch.setattr(history_package, "own_process", True)
    monkeypatch.setattr(mmap_reader, "MIN_MAPPED_BYTES", 0)
    monkeypatch.setattr(mmap_reader, "_install_sigbus_handler", lambda path: None)
    path, data = tmp_path / "history", write_shape(generate_ops(random.Random(1), "cas", 8), syntax).rstrip()
    for before in (b"\xef\xbb\xbf", b"\n", b"\f", b"# note\n", b"; note\n"):
        path.write_bytes(before + data)
        read_both_ways(path)
    for after in (b"\0\0", b"\n\0", b"\r", b",", b"\n\n", b" ; note\n", b"\n" + data):
        path.write_bytes(data + after)
        read_both_ways(path)
    path.write_bytes(data.replace(b"\n", b"\r\n"))
    assert read_both_ways(path)


def write_stream(stream):
    """Return a test.jepsen whose history is this stream of objects."""
    file = jepsen_file.File()
    file.block(1, jepsen_file.STREAM, stream)
    file.block(2, jepsen_file.FRESSIAN, jepsen_file.encode_fressian({"history": jepsen_file.Ref(1)}))
    file.index(2)
    return bytes(file.data)


def draw_text(rng, atoms, brackets, depth=0):
    """Return a value of these atoms and brackets, each (opener, closer, what follows a key or None, what follows an item)."""
    if depth > 2 or rng.random() < 0.4:
        return rng.choice(atoms)
    opener, closer, colon, comma = rng.choice(brackets)
    items = [draw_text(rng, atoms, brackets, depth + 1) for _ in range(rng.randrange(3))]
    return opener + comma.join(item if colon is None else rng.choice(atoms) + colon + item for item in items) + closer


EDN_ATOMS = r"""
    :a :b/c? :n1 "n1" "a" :1 "1" 1 -12 -0 +5 007 1N 01N 1.5N -1N 1.5 1. 2.0E3 1e999 1.50M
    1/2 4/2 0x1f 12345678901234567890123 nil nils null true false : - -a
    a a.b$c :é "é" "\u00e9\n" "\ud83d\ude00" "\ud83d" "\q" "" \a \" ##Inf #inst"2024" #t,1 #_1,2 ^:m,1 a#b "1/2"
""".split()  # noqa: SIM905
EDN_BRACKETS = [("[", "]", None, " "), ("(", ")", None, ", "), ("#{", "}", None, " "), ("{", "}", " ", ", "), ("#r{", "\n}", " ", " ")]
# Neighbours are equal, or nearly.
TWINS = r'"a" "\u0061" "\ud83d\ude00" "😀" 1 1.0 1e0 true 0 -0 0.0 -0.0 1.5 15e-1 1000000000000000000 1e18'.split()  # noqa: SIM905
JSON_ATOMS = [*TWINS, r'"\ud83d"', r'"\udc00\ud83d"', '"{"', r'"\\"', "1e999", "null"]
JSON_BRACKETS = [("[", "]", None, ","), ("[ ", " ]", None, " , "), ("{", "}", ": ", ", ")]
CELL_ATOMS = r"""'a'|'a"'|'\n'|None|True|NULL|nil|n/a|NaN|Infinity|a|a:b|2.00001|2.5|1.234|007|-5|1,000|1E+3|:a|é| a|""".split("|")  # noqa: SIM905
CELL_ATOMS += JSON_ATOMS


@pytest.mark.costly
@pytest.mark.parametrize("field", ["value", "error", "exception", "Key"])
def test_any_edn_is_read_or_rejected_alike(field, tmp_path, sample):
    path, taken = tmp_path / "history", 0
    for seed in range(sample(2 * ROUNDS, quick=60)):
        rng = random.Random(f"{field} {seed}")
        lines = [f"{{:process {n}, :type :invoke, :f :put, :{field} {draw_text(rng, EDN_ATOMS, EDN_BRACKETS)}}}" for n in range(2)]
        path.write_text(rng.choice(["\n", "\r\n", " ", " ; :n1\n"]).join(lines))
        taken += read_both_ways(path)
    assert taken > sample(ROUNDS // 8, quick=3)


@pytest.mark.parametrize(("end", "has_arrays"), [("[1 2)}", False), ("1/2}", True), ("1/2} #_", True)])
def test_an_odd_record_of_edn_is_left_to_python(end, has_arrays, tmp_path):
    (tmp_path / "h").write_text(f"{{:process 0, :type :invoke, :f :put, :value {end}\n" + "{:process 1, :type :invoke, :f :put}\n" * 2)
    assert read_both_ways(tmp_path / "h") is has_arrays


def test_the_kernel_sorts_sets_as_python_does(tmp_path, monkeypatch):
    monkeypatch.setattr(edn_lines._Translation, "_parse_record", None)
    for seed in range(ROUNDS // 2):
        rng = random.Random(seed)
        spell = rng.choice(["{}", "{}", '"{}"', ":k{}", '"a {}!"'])
        sets = [
            " ".join(spell.format(rng.randrange(-20, 10 ** rng.randint(1, 4))) for _ in range(rng.choice([0, 1, 2, 5, 90]))) for _ in "ab"
        ]
        (tmp_path / "h").write_text("{:process 0, :type :invoke, :f :put, :error [#{%s} 0x1f 7N], :value #{%s}}" % tuple(sets))  # noqa: UP031
        assert read_both_ways(tmp_path / "h")


@pytest.mark.slow
@pytest.mark.parametrize("delimiter", ",;\t")
def test_any_cell_is_read_or_rejected_alike(delimiter, tmp_path):
    path, taken = tmp_path / "history", 0
    for seed in range(2 * ROUNDS):
        rng, text = random.Random(f"{delimiter} {seed}"), io.StringIO()
        rows = [[n, 5 + n, n, "invoke", "put", draw_text(rng, CELL_ATOMS, JSON_BRACKETS), "n1", "x"] for n in range(2)]
        if rng.random() < 0.5:
            rows[1][rng.randrange(8)] = rng.choice(CELL_ATOMS)
        csv.writer(text, delimiter=delimiter).writerows([["index", "time", "process", "type", "f", "value", "node", "other"], *rows])
        path.write_text(text.getvalue()[: rng.choice([None, None, -2])])
        taken += read_both_ways(path)
    assert taken > ROUNDS // 3


@pytest.mark.slow
def test_any_fressian_is_read_or_rejected_alike(tmp_path):
    atoms = [None, True, -1, 63, -4096, 1 << 30, -(1 << 45), (1 << 63) - 1, -(1 << 63), 1.5, "", 'a"\\\n', "é long text", Key("a"), set()]

    def draw(depth=0):
        if depth > 2 or rng.random() < 0.4:
            return rng.choice([*atoms, Key(f"k{rng.randrange(99)}")])
        items = [draw(depth + 1) for _ in range(rng.choice([0, 1, 2, 2, 9 * (depth == 2)]))]
        tag = rng.choice(["vec", "map", "key", "sym", "map-entry", "ratio", "atom"])
        parts = [items] if tag in ("vec", "map", "atom") else [rng.choice([None, "ns", 3]), rng.choice(["name", "", 4])]
        return rng.choice([items, dict(zip("abc", items, strict=False)), Tagged(tag, parts)])

    path, taken = tmp_path / "history", 0
    for seed in range(4 * ROUNDS):
        rng = random.Random(seed)
        ops = [(n, n, n, "invoke", "put", draw(), {"error": draw()} if rng.random() < 0.3 else None) for n in range(3)]
        path.write_bytes(write_stream(jepsen_file.encode_ops(ops)))
        taken += read_both_ways(path)
    assert taken > ROUNDS


@pytest.mark.costly
@pytest.mark.parametrize("form", ["%s", '["k",%s]', '{"key":"k","value":%s}', '{"value":%s,"key":"k"}', '%s,"key":1', "w", "append", "key"])
def test_values_are_equal_alike_however_they_are_spelled(form, tmp_path, monkeypatch, sample):
    path, verdicts = tmp_path / "history", []
    twins = [*TWINS, "[1,2]", "[1, 2]", '{"a":1,"b":2}', '{"b":2, "a":1}', '{"key":1}']
    for seed in range(sample(ROUNDS // 2, quick=20)):
        rng = random.Random(f"{form} {seed}")
        at = rng.randrange(len(twins) - 1)
        written, seen = twins[at], twins[at + (rng.random() < 0.8)]
        if form in ("w", "append", "key"):
            key, other, f = (written, seen, "append") if form == "key" else (1, 1, form)
            written, seen = (5, 5) if form == "key" else (written, seen)
            update, result = f'[["{f}",{key},{written}]]', seen if f == "w" else f"[{seen}]"
            calls = [("txn", update, update), ("txn", f'[["r",{other},null]]', f'[["r",{other},{result}]]')]
        else:
            calls = [("write", form % written, form % written), ("read", form % "null", form % seen)]
            calls += [("cas", *[form % f"[{seen},3]"] * 2)] * rng.randrange(2)
        line = '{"process":0,"type":"%s","f":"%s","value":%s}\n'
        path.write_text("".join(line % ("invoke", f, asked) + line % ("ok", f, told) for f, asked, told in calls))
        verdicts.append(
            check_both_ways(path, monkeypatch, as_model={"w": "rw-register", "append": "", "key": ""}.get(form, "cas-register"))[0]
        )
    assert True in verdicts and len(set(verdicts)) > 1


@pytest.mark.parametrize("form", ["[%s,%s]", '{"key":%s,"value":%s}'])
@pytest.mark.parametrize(
    ("key", "other", "is_same"),
    [
        ('["t",1]', '[ "\\u0074", 1 ]', True),
        ('{"a":1,"b":2}', '{"b":2,"a":1}', True),
        ('["t",1]', '["t",1.0]', False),
        ("[1,1]", "[1,true]", False),
        ("1", "1.0", False),
        ('"[1]"', "[1]", False),
    ],
)
def test_keys_are_equal_alike_however_they_are_spelled(form, key, other, is_same, tmp_path, monkeypatch):
    path, line = tmp_path / "history", '{"process":0,"type":"%s","f":"%s","value":' + form + "}\n"
    calls = [("invoke", "write", key, 1), ("ok", "write", key, 1), ("invoke", "read", other, "null"), ("ok", "read", other, "null")]
    path.write_text("".join(line % call for call in calls))
    verdict, route = check_both_ways(path, monkeypatch)
    assert verdict is not is_same and verdict != "unknown" and route.startswith("fast path: ")
    # One read without a key, or one that answers for another key, is reported.
    for at, odd in [(2, ("invoke", "read", other, 2)), (3, ("ok", "read", "[0]", 1))]:
        path.write_text("".join(line % call for call in [*calls, *calls[2:at], odd, *calls[at + 1 :]]))
        assert check_both_ways(path, monkeypatch, as_model="register")[0] is not True


@pytest.mark.parametrize(
    ("calls", "verdict", "route"),
    [
        ([("write", '{"a":1}', '{"a":1}'), ("write", 2, "[2,true]"), ("read", "null", 2)], True, "fast"),
        (
            [("write", '{"a":1,"b":2}', "null"), ("read", '{"a":1,"b":2}', '{"b":2,"a":1}'), ("read", '{"a":3}', '{"a":1,"b":2}')],
            "unknown",
            "",
        ),
        ([("write", "[[1],2]", "[[1],2]"), ("read", "[[1],null]", "[[1],null]"), ("read", "[[1],2]", "[[1],2]")], False, ""),
    ],
)
def test_documents_get_the_same_verdict_beside_answers_and_arguments(calls, verdict, route, tmp_path, monkeypatch):
    line = '{"process":0,"type":"%s","f":"%s","value":%s}\n'
    (tmp_path / "h").write_text("".join(line % ("invoke", f, asked) + line % ("ok", f, told) for f, asked, told in calls))
    found, note = check_both_ways(tmp_path / "h", monkeypatch, as_model="register")
    assert found == verdict and note.startswith(route)


def test_documents_get_no_tokens_if_they_look_keyed(tmp_path):
    line, document = '{"process":0,"type":"%s","f":"%s","value":%s}\n', '{"key":1,"a":1}'
    calls = [("invoke", "write", document), ("ok", "write", document), ("invoke", "read", "null"), ("ok", "read", document)]
    (tmp_path / "h").write_text("".join(line % call for call in calls))
    assert "op 3: it reads key 1, but was invoked for None" in checking.check_path(tmp_path / "h", CheckRequest(as_model="register")).error


@pytest.mark.parametrize("max_rewrite_bytes", [0, 1 << 20])
def test_null_is_nil_in_edn_of_any_size(max_rewrite_bytes, tmp_path, monkeypatch):
    monkeypatch.setattr(jepsen_edn, "MAX_PYTHON_REWRITE_BYTES", max_rewrite_bytes)
    (tmp_path / "h").write_text('{:process 0, :type :invoke, :f :write, :value [null "null" 1]}\n')
    assert read_both_ways(tmp_path / "h")
    assert read_history(tmp_path / "h").ops[0].value == [None, "null", 1]


@pytest.mark.parametrize("cell", ["[1,\u00a02]", "[np.int64(1), 2]"])
def test_a_list_in_a_cell_is_not_taken_for_names(cell, tmp_path):
    (tmp_path / "h").write_text(f'process,type,f,value\n0,invoke,write,"{cell}"\n')
    with pytest.raises(HistoryError, match=r"line 2: .* is not a list or map"):
        read_history(tmp_path / "h")


def test_infinity_does_not_become_null(tmp_path, monkeypatch):
    calls = [("invoke", "write", "1e999"), ("ok", "write", "1e999"), ("invoke", "read", "nil"), ("ok", "read", "nil")]
    (tmp_path / "h").write_text("".join("{:process 0, :type :%s, :f :%s, :value %s}\n" % call for call in calls))  # noqa: UP031
    assert check_both_ways(tmp_path / "h", monkeypatch)[0] is False


@pytest.mark.parametrize(
    "text",
    [
        'process,type,f,value\n0,invoke,write,"[2.0, 2.5]"\n',
        "process;type;f;value\n0;invoke;write;1.234\n",
        "process,type,f,value\n0,invoke,write,12\n0,ok,write,12\n0,invoke,write,1",
        '[{"process": 0, "type": "invoke", "f": "write", "value": 1 2}]',
        "{:process 0, :type :invoke, :f :write, :value 1e999}",
        '{"process":0,"type":"invoke","f":"read"}\n{"process":0,"type":"ok","f":"read","result":5}\n',
        '{"process":0,"type":"invoke","f":"read"}\n{"process":0,"type":"ok","f":"read","Value":5}\n',
    ],
)
def test_kernels_leave_to_python_what_they_would_misread(text, tmp_path):
    (tmp_path / "h").write_text(text)
    read_both_ways(tmp_path / "h")


@pytest.mark.parametrize("value", [7, [1.5], "a" * 61, "a" * 62])
def test_a_cached_object_is_the_same_at_each_reference(value, tmp_path):
    writer = jepsen_file.Writer()
    for number, is_key in enumerate([False, False, False, True]):
        writer.op(number, number, number, "invoke", "put", None)
        del writer.out[-2:]  # its value and its other fields
        writer.out += b"\xc0\xe6" * is_key  # a map of one member
        writer.cache(value)
        writer.out += b"\xf7" * (1 + is_key)
    (tmp_path / "h").write_bytes(write_stream(bytes(writer.out)))
    assert read_both_ways(tmp_path / "h")
    assert [op.value for op in read_history(tmp_path / "h").ops] == [value] * 3 + [{str(value): None}]


def test_a_keyed_result_of_the_wrong_shape_is_unknown_on_both_paths(tmp_path, monkeypatch):
    line = '{"process":0,"type":"%s","f":"%s","value":{"key":"k","value":%s}}\n'
    calls = [("add", 1, 1), ("read", "null", "[1]"), ("read", "null", 1.0)]
    (tmp_path / "h").write_text("".join(line % ("invoke", f, asked) + line % ("ok", f, told) for f, asked, told in calls))
    assert check_both_ways(tmp_path / "h", monkeypatch, as_model="set-full")[0] == "unknown"


def test_a_string_after_an_escape_is_still_told_from_its_keyword(tmp_path, monkeypatch):
    line = '{:process 0, :type :%s, :f :%s, :node "\\"", :value %s}\n'
    calls = [("invoke", "write", ":a"), ("ok", "write", ":a"), ("invoke", "read", "nil"), ("ok", "read", '"a"')]
    (tmp_path / "h").write_text("".join(line % call for call in calls))
    assert read_history(tmp_path / "h").ops[3].value == '"a"'
    assert check_both_ways(tmp_path / "h", monkeypatch)[0] is not True


@pytest.mark.costly_after(1)
@pytest.mark.parametrize(
    ("old", "new", "route"),
    [
        ("", "", "fast path: compiled code read the file"),
        ('"process": 0', '"process": "0"', "fast path: compiled code read the file, and Python some unusual lines"),
        ("}\n", "},\n\n", "fast path: compiled code translated the objects to JSON lines and read those"),
        ('"read"', '"READ"', "partly fast path: Python read the file, because some lines are unusual; the checkers used arrays"),
        ('"time": 0, ', "", "partly fast path: Python read the file, because too many lines are unusual, or only some have"),
    ],
)
def test_details_name_the_path_and_the_reason(old, new, route, tmp_path, monkeypatch, capsys):
    path = tmp_path / "history"
    path.write_text(write_shape(generate_ops(random.Random(2), "cas")).decode().replace(old, new, 3))
    assert check_both_ways(path, monkeypatch)[1].startswith(route)
    for details in (False, True):
        check_command([path], CheckRequest(), False, details)
        assert (f"note: {route}" in capsys.readouterr().out) is details


@pytest.mark.parametrize("name", ["Value", "VALUE"])
@pytest.mark.parametrize("syntax", ["JSON lines", "JSON array", "JSON from jq", "EDN with keywords"])
def test_a_field_in_another_spelling_is_read_beside_standard_ones(syntax, name, tmp_path, monkeypatch):
    calls = [("invoke", "read", None), ("ok", "read", 2), ("invoke", "write", 1), ("ok", "write", 1)]
    ops = [{"index": n, "time": n, "process": 0, "type": type_, "f": f} for n, (type_, f, _) in enumerate(calls)]
    (tmp_path / "h").write_bytes(SYNTAXES[syntax]([op | ({name: call[2]} if call[2] else {}) for op, call in zip(ops, calls, strict=True)]))
    monkeypatch.setattr(jepsen_edn, "MAX_PYTHON_REWRITE_BYTES", 1 << 20)
    read_both_ways(tmp_path / "h")
    assert [op.value for op in read_history(tmp_path / "h").ops] == [None, 2, 1, 1]
