"""Which services of a copy may start after Compose has given up, and which copy --keep keeps."""

import contextlib

import pytest

from splitbrain.harness.clusters.docker.copies.lifecycle import _keep_copy
from splitbrain.harness.clusters.docker.copies.start.starting import list_startable
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.protocols.copies import CopyDiscarded


@pytest.mark.parametrize(
    ("condition", "states", "startable"),
    [
        ("service_started", [], ["first"]),
        ("service_healthy", [{"Health": {"Status": "unhealthy"}}], []),
        ("service_healthy", [{"Health": {"Status": "healthy"}}], ["second"]),
        ("service_completed_successfully", [{"Status": "running", "ExitCode": 0}], []),
        ("service_completed_successfully", [{"Status": "exited", "ExitCode": 1}], []),
        ("service_completed_successfully", [{"Status": "exited", "ExitCode": 0}], ["second"]),
    ],
)
def test_a_service_starts_once_its_condition_is_met(condition, states, startable):
    services = {"first": {}, "second": {"depends_on": {"first": {"condition": condition}}}}
    assert list_startable(services, {"first": states}) == startable


@pytest.mark.parametrize(("error", "fate"), [(CopyDiscarded(), "removed"), (SetupError("db has exited"), "kept")])
def test_only_a_discarded_copy_is_not_kept(error, fate):
    removal, fates = contextlib.ExitStack(), []
    removal.callback(fates.append, "removed")
    with pytest.raises(type(error)), _keep_copy(removal, fates.append, "kept"):
        raise error
    assert fates == [fate]
