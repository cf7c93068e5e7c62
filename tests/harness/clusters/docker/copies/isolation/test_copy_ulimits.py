"""A copy's limit on open files is lowered only for an Engine that refuses it. The Engine is imitated."""

from types import SimpleNamespace

import pytest
from docker.errors import APIError

from splitbrain.harness.clusters.docker.copies.isolation import ulimits

REFUSAL = "error setting rlimit type 7: operation not permitted"


@pytest.mark.parametrize(
    ("wanted", "error", "granted"),
    [
        (9000, REFUSAL, {"soft": 4096, "hard": 4096}),
        (-1, REFUSAL, {"soft": 4096, "hard": 4096}),
        ({"soft": 1024, "hard": 9000}, REFUSAL, {"soft": 1024, "hard": 4096}),
        (9000, "no space left on device", 9000),
        (9000, "", 9000),
    ],
)
def test_both_limits_fit_the_engine(monkeypatch, wanted, error, granted):
    def run_once(engine, command, labels, host=None):
        if host and error:
            raise APIError(error)
        return SimpleNamespace(out="4096\n")

    monkeypatch.setattr(ulimits, "run_once", run_once)
    limits = {"nofile": wanted}
    blueprint = SimpleNamespace(model={"services": {"db": {"ulimits": limits}, "app": {}}}, notes=[], make_labels=lambda kind: {})
    ulimits.lower_open_file_limits(None, blueprint)
    assert limits["nofile"] == granted
    assert bool(blueprint.notes) == (granted != wanted)
