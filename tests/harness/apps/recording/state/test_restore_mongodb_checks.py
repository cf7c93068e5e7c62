"""Which MongoDB servers are refused before anything is restored, with a mock for the server."""

from unittest.mock import MagicMock

import pytest

from splitbrain.harness.core.errors import SetupError

pytest.importorskip("pymongo")

from splitbrain.harness.apps.recording.state.mongodb_server import ACTIONS, check_server


def check(actions=None, database="", replicas=()):
    """Check a replica set's primary. Its login may do `actions` in `database`, or in all; without any, there is no login."""
    privileges = [{"resource": {"db": database, "collection": ""}, "actions": list(actions or ())}]
    replies = {
        "isMaster": {"ismaster": True, "setName": "rs", "me": "self.example:27017"},
        "connectionStatus": {"authInfo": {"authenticatedUsers": ["app"] if actions else [], "authenticatedUserPrivileges": privileges}},
        "replSetGetConfig": {"config": {"members": [{"host": f"{host}:27017"} for host in ("self.example", *replicas)]}},
        "getCmdLineOpts": {"parsed": {}},
    }
    client = MagicMock()
    client.admin.command = lambda name, **_: replies[name]
    site = MagicMock(service="db", is_inside=lambda host: host == "inside.example")
    check_server(site, client)
    return site


@pytest.mark.parametrize("settings", [{}, {"actions": ACTIONS}, {"actions": ["anyAction"]}, {"replicas": ["mongo2", "inside.example"]}])
def test_a_server_of_the_project_is_accepted(settings):
    check(**settings).check_paths.assert_called_once_with(["/data/db"])


@pytest.mark.parametrize(
    ("settings", "problem"),
    [
        ({"actions": ACTIONS - {"remove"}}, "remove on every database"),
        ({"actions": ACTIONS, "database": "shop"}, "lacks a privilege"),
        ({"replicas": ["outside.example", "mongo2"]}, "a replica outside the project, at outside.example"),
        ({"replicas": ["[2001:db8::1]"]}, "a replica outside the project, at 2001:db8::1"),
    ],
)
def test_a_server_that_cannot_or_must_not_be_restored_is_refused(settings, problem):
    with pytest.raises(SetupError, match=problem):
        check(**settings)
