"""A large history.txt or jepsen.log has arrays, and the same operations as a small one."""

import random
import re

import pytest

from splitbrain.harness.history.formats import porcupine
from testkit.checkers.file_shapes import format_edn
from tests.harness.history.both_paths import KINDS, check_both_ways, generate_ops, make_all_large, read_both_ways

TOKENS = ["[", "[", "]", "]", " ", " ", " ", "nil", "0", "7", "-3", "007", '"a:b"', '"nil"', '"a b"', ":r", ":nil", ":timed-out", "\t", "x"]


def print_ops(ops, is_log):
    lines = []
    for op in ops:
        prefix = f"2024-05-01 10:00:00,{op['index']:03}{{GMT}}\tINFO\t[jepsen worker 0] jepsen.util: " if is_log else ""
        process = ":nemesis" if op["process"] == "nemesis" else op["process"]
        error = f"\t{op['error']}" if "error" in op else ""
        lines.append(f"{prefix}{process}\t:{op['type']}\t:{op['f']}\t{format_edn(op['value'])}{error}\n")
    return "".join(lines)


@pytest.mark.parametrize("is_log", [False, True])
@pytest.mark.parametrize("kind", KINDS)
def test_both_paths_read_and_judge_alike(tmp_path, monkeypatch, kind, is_log, sample):
    make_all_large(monkeypatch)
    monkeypatch.setattr(porcupine, "BATCH_OPS", 7)
    path = tmp_path / "history.txt"
    for seed in range(sample(20, quick=3)):
        rng = random.Random(seed)
        path.write_text(text := print_ops(generate_ops(rng, kind), is_log))
        assert read_both_ways(path)
        check_both_ways(path, monkeypatch)
        for _ in range(10):
            cut = rng.randrange(len(text))
            path.write_text(rng.choice([text[:cut], text[:cut] + rng.choice(TOKENS) + text[cut:]]))
            read_both_ways(path)


def test_plain_lines_are_parsed_as_any_other(monkeypatch, sample):
    def parse(text):
        try:
            raw = porcupine._parse_operation(porcupine._Line(1, text, None, True))
        except ValueError:
            return None
        return repr((int(raw.process), raw.type, raw.f, raw.value, raw.error))

    rng = random.Random(1)
    values = ["".join(rng.choices(TOKENS, k=rng.randint(1, 7))) for _ in range(sample(100_000, quick=20_000))]
    lines = ["3\t:ok" + rng.choice("\t ") + ":read" + rng.choice("\t ") + value for value in values]
    plain = {line: parse(line) for line in lines if porcupine._PLAIN.fullmatch(line)}
    monkeypatch.setattr(porcupine, "_PLAIN", re.compile("(?!)"))
    assert len(plain) > 200 and plain == {line: parse(line) for line in plain}
