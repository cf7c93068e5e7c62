"""Checks that a MongoDB server may be restored."""

from __future__ import annotations

from typing import Any

from pymongo.errors import OperationFailure

from splitbrain.harness.apps.recording.state.restorable import UNTOUCHED, Site
from splitbrain.harness.apps.scenarios.stores.mongodb import LOGIN_HINT, UNAUTHORIZED
from splitbrain.harness.core.errors import SetupError

ACTIONS = {  # on every database
    *("find", "insert", "update", "remove", "bypassDocumentValidation", "listCollections", "listIndexes"),
    *("createCollection", "dropCollection", "createIndex", "dropIndex"),
}
EVERY_DATABASE = ({"db": "", "collection": ""}, {"anyResource": True})


def check_server(site: Site, client: Any) -> None:
    """Raise SetupError for a server that must not or cannot be restored."""
    hello = client.admin.command("isMaster")
    if hello.get("msg") == "isdbgrid" or not hello["ismaster"]:
        raise SetupError(f"{site.service} is a router, or is not a primary", UNTOUCHED, "run one server or replica set in the project")
    no_privilege = f"the login of {site.service} lacks a privilege that is needed to restore it"
    if missing := _list_missing_actions(client):
        raise SetupError(f"{no_privilege}: {min(missing)} on every database", UNTOUCHED, f"it needs the role root; {LOGIN_HINT}")
    try:
        members = client.admin.command("replSetGetConfig")["config"]["members"] if "setName" in hello else ()
        outsider = find_outsider(site, client)
        options = client.admin.command("getCmdLineOpts")["parsed"]
    except OperationFailure as error:
        if error.code != UNAUTHORIZED:
            raise
        raise SetupError(no_privilege, UNTOUCHED, f"it needs the role root; {LOGIN_HINT}") from error
    replicas = [member["host"] for member in members if member["host"] != hello["me"]]
    if problem := _describe_outside_replica(site, replicas) or outsider:
        raise SetupError(problem, UNTOUCHED, "disconnect it, or run it as a service of the project")
    folder = options.get("storage", {}).get("dbPath", "/data/db")
    site.check_paths([folder if folder.startswith("/") else "/"])


def _list_missing_actions(client: Any) -> set[str]:
    """Return what a restore must do in every database, and the login may not."""
    login = client.admin.command("connectionStatus", showPrivileges=True)["authInfo"]
    if not login["authenticatedUsers"]:
        return set()  # the server may need no login; if it does, the next commands fail
    privileges = (privilege for privilege in login["authenticatedUserPrivileges"] if privilege["resource"] in EVERY_DATABASE)
    allowed = {action for privilege in privileges for action in privilege["actions"]}
    return set() if "anyAction" in allowed else set(ACTIONS - allowed)


def _describe_outside_replica(site: Site, addresses: list[str]) -> str:
    """Return a clause for the last of these members that is outside the project, or ""."""
    for address in reversed(addresses):
        host = address.rpartition(":")[0].strip("[]")
        if not site.is_inside(host) and ("." in host or ":" in host):  # a bare name is one of Docker's
            return f"{site.service} has a replica outside the project, at {host}"
    return ""


def find_outsider(site: Site, client: Any) -> str:
    """Return a clause about a connection from outside the project, or ""."""
    connections = [{"$currentOp": {"allUsers": True, "idleConnections": True}}, {"$match": {"clientMetadata": {"$exists": True}}}]
    for each in client.admin.aggregate([*connections, {"$project": {"client": 1, "appName": 1}}]):
        host = each.get("client", "").rpartition(":")[0].strip("[]")
        if host and each.get("appName") != "splitbrain" and "unix socket" not in host and not site.is_inside(host):
            return f"{site.service} has a replica or a client that may write outside the project, at {host}"
    return ""
