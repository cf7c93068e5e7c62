"""Builds and checks small histories of linearizable objects."""

import msgspec

from splitbrain.checkers.objects import Linearizable, verify_witness
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.op import Op
from splitbrain.harness.history.history import History

LINEARIZABLE = CheckContext(expected="linearizable")


def history(text):
    """Parse one operation per line: `process type f value [ext JSON]`."""
    ops = []
    for line in text.strip().splitlines():
        process, type_, f, *rest = line.split(None, 3)
        value, _, ext = (rest[0] if rest else "null").partition(" ext ")
        decoded = msgspec.json.decode(ext) if ext else None
        ops.append(Op(len(ops), len(ops), int(process), type_, f, msgspec.json.decode(value), ext=decoded))
    return History(ops)


def check(recorded, model, **options):
    recorded = history(recorded) if isinstance(recorded, str) else recorded
    verdict = Linearizable(model, **options).check(recorded, LINEARIZABLE)
    for anomaly in verdict.anomalies:
        assert verify_witness(recorded, anomaly), anomaly
        assert anomaly.type == "nonlinearizable" and anomaly.rules_out == ["linearizable", "strict-serializable"]
    return verdict


def get_only_anomaly(verdict):
    assert verdict.valid is False and verdict.not_models == ["linearizable", "strict-serializable"], verdict
    (anomaly,) = verdict.anomalies
    return anomaly
