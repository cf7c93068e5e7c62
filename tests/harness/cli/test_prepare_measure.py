"""`prepare --measure` starts no cluster for a failover that the target could not see."""

from unittest.mock import Mock

import pytest

from splitbrain.harness.cli.commands import prepare_command
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.experiments import failover
from splitbrain.harness.store import resolve


@pytest.mark.parametrize("target", ["rabbitmq", "s3"])
def test_a_target_without_a_primary_is_refused(monkeypatch, target):
    monkeypatch.setattr(resolve, "load_cluster_class", Mock())
    monkeypatch.setattr(failover, "measure_failovers", Mock(side_effect=AssertionError("a cluster was started")))
    with pytest.raises(UsageError, match="no failover to measure"):
        prepare_command.prepare_command(target=target, cluster="docker", options=[], kernels=False, measure=True)
