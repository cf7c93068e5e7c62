"""Builds histories from lines of text, and runs special-purpose checkers on them, verifying each witness."""

import importlib
import json

from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.op import Op
from splitbrain.harness.history.history import History


def history(*lines):
    """Parse lines such as `0 invoke add 1`, `1@n2 ok read [1]` or `0 ok write 1 {"ts": 5}`. A value has no spaces."""
    ops = []
    for line in lines:
        process, type_, f, value, ext = [*line.split(maxsplit=4), *["null"] * 2][:5]
        process, _, node = process.partition("@")
        ops.append(Op(len(ops), len(ops) * 10**9, int(process), type_, f, json.loads(value), None, node or None, json.loads(ext)))
    return History(ops)


def done(process, f, value="null", asked="null", ext="null"):
    """Return the two lines of a successful operation that overlaps no other."""
    return [f"{process} invoke {f} {asked}", f"{process} ok {f} {value} {ext}"]


def put(process, f, value):
    return done(process, f, value, value)


def check_lines(checker, lines, **context):
    ops = lines if isinstance(lines, History) else history(*lines)
    verdict = checker.check(ops, CheckContext(**context))
    module = importlib.import_module(type(checker).__module__)
    for anomaly in verdict.anomalies:
        assert module.verify_witness(ops, anomaly), anomaly
    return verdict


def list_messages(verdict):
    return [anomaly.message for anomaly in verdict.anomalies]
