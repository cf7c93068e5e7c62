"""Masking a log of trials keeps what a verdict compares."""

from splitbrain.harness.core.secrets.masking import register_secrets
from splitbrain.harness.store.trials import TrialLog, read_trials, write_trials


def test_different_secrets_stay_different(tmp_path):
    register_secrets(["Made1Up", "Made2Up"])
    write_trials(tmp_path, TrialLog("scenarios.toml", [], data=["Made1Up", "Made2Up", "Made1Up"]))
    assert read_trials(tmp_path).data == ["***1***", "***2***", "***1***"]
