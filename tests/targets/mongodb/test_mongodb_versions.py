"""Any version of MongoDB can be started, if the client library can talk to it."""

from unittest.mock import MagicMock

import pytest

from splitbrain.harness.core.errors import UsageError
from splitbrain.targets.mongodb import start


def build_command(version):
    return str(
        start.build_service(MagicMock(), MagicMock(), {"topology": "replica-set", "version": version, "frequent_snapshots": True}).argv
    )


@pytest.fixture(autouse=True)
def driver(monkeypatch):
    monkeypatch.setattr(pytest.importorskip("pymongo.common"), "MIN_SUPPORTED_SERVER_VERSION", "4.4")


@pytest.mark.parametrize(("version", "has_parameter"), [("4.4.2", False), ("5.0", True), ("10.0.1", True)])
def test_a_server_gets_only_parameters_that_it_knows(version, has_parameter):
    assert ("shutdownTimeout" in build_command(version)) == has_parameter


@pytest.mark.parametrize("version", ["4.2.6", "latest", "", "7.0 other"])
def test_an_unusable_version_is_refused(version):
    with pytest.raises(UsageError):
        build_command(version)
