"""Tells from a project's file which services must stay in its copy, since they may be what a run tests.

Nothing runs yet, and an image may not even be there, so only names and mounts can tell. A service that is wrongly taken for a data service
is refused instead of left out. One that is missed is left out, and the verdict names it.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Collection

from splitbrain.harness.clusters.attached.restart_risks import DATA_PATH
from splitbrain.harness.clusters.docker.compose.model import Model
from splitbrain.harness.clusters.survey.known_stores import DATABASE_PROGRAMS, KNOWN_STORES
from splitbrain.harness.clusters.survey.known_tools import is_operators_tool

PRODUCT = re.compile("|".join(store.words for store in KNOWN_STORES if store.words))
MYSQL_ORCHESTRATOR = "openarkcode/orchestrator"  # its name alone is too common
GENERAL_NAME = re.compile(r"db|database")
# Words in the names of what only works with such a product.
TOOL = re.compile(r"exporter|backups?|dump|ui|admin|express|commander|console|dashboards?|meta|migrat(e|ions?)|seed|proxy")
SERVER_FOLDER = re.compile(r"/var/lib/(postgresql|mysql|redis|rabbitmq|kafka|zookeeper|etcd|cassandra|clickhouse)(/.*)?|/data/db")
ENGINE_FOLDER = re.compile(r"/var/lib/(docker|containerd|containers)(/.*)?")


def list_data_services(services: Model) -> list[str]:
    """Return the services that seem to be a store, or a part of one."""
    found = [name for name, service in services.items() if _is_known_store(name, service) or owns_server_folder(services, name)]
    if found:
        return [name for name in services if any(are_peers(services, name, store) for store in found)]
    # The store is then of an unknown kind, or has a name of its own.
    return [name for name in services if _has_own_data(services, name) or _has_peers(services, name)]


def may_be_store(services: Model, name: str, data_services: Collection[str]) -> bool:
    """Return whether a service that will not run, and so cannot be observed, may be a store. A tool or a store's client is none."""
    service = services[name]
    if is_operators_tool(name, service.get("image", "")):
        return False
    is_client = any(other in data_services for other in service.get("depends_on", ()))
    return name in data_services or (_has_own_data(services, name) and not is_client)


def _has_own_data(services: Model, name: str) -> bool:
    """Return whether a service has a mount for data that no other one can write to."""
    return any(DATA_PATH.search(target) and not ENGINE_FOLDER.fullmatch(target) for target in _list_own_targets(services, name))


def identify_image(service: Model) -> object:
    """Return what is equal for services with the same image; None if the service has none."""
    return service.get("build") or service.get("image")


def seem_same_store(one: Model, other: Model) -> bool:
    """Return whether two services have one image, or keep their data in the same server's folder."""
    folders = [{mount["target"] for mount in _list_writable_mounts(service)} for service in (one, other)]
    return identify_image(one) == identify_image(other) or any(map(SERVER_FOLDER.fullmatch, folders[0] & folders[1]))


def _list_own_targets(services: Model, name: str) -> list[str]:
    others = [service for other, service in services.items() if other != name]
    shared = {mount["source"] for service in others for mount in _list_writable_mounts(service) if mount.get("source")}
    return [mount["target"] for mount in _list_writable_mounts(services[name]) if mount.get("source") not in shared]


def owns_server_folder(services: Model, name: str) -> bool:
    """This outweighs a name like a tool's, such as admin-db: a tool would share the folder with its server."""
    return any(map(SERVER_FOLDER.fullmatch, _list_own_targets(services, name)))


def describe_common_data_mounts(services: Model, data_services: Collection[str]) -> list[str]:
    """Return a clause for each data folder that several data services of one image mount. Most servers then refuse to start."""
    sharers: dict[tuple[str, str, str], list[str]] = {}  # by image, source and mount point
    for name in data_services:
        for mount in _list_writable_mounts(services[name]):
            if mount.get("source") and DATA_PATH.search(mount["target"]):
                source = posixpath.join(mount["source"], mount.get("volume", {}).get("subpath", ""))
                sharers.setdefault((str(identify_image(services[name])), source, mount["target"]), []).append(name)
    return [f"{', '.join(names)} share one folder at {point}, as in your file" for (_, _, point), names in sharers.items() if names[1:]]


def _is_known_store(name: str, service: Model) -> bool:
    if _read_program(service) in DATABASE_PROGRAMS:
        return True
    if MYSQL_ORCHESTRATOR in service.get("image", ""):
        return True
    repository = _read_repository(service)
    if _has_word(repository, TOOL):
        return False
    if _has_word(repository, PRODUCT):
        return True
    if _has_word(name, TOOL):
        return False
    if _has_word(name, PRODUCT) or _has_word(name, GENERAL_NAME):
        return True
    return any(SERVER_FOLDER.fullmatch(mount["target"]) for mount in _list_writable_mounts(service))


def _read_repository(service: Model) -> str:
    """Return the part of the image's name that tells its product."""
    owner, last_part = posixpath.split(service.get("image", "").partition("@")[0])
    repository: str = last_part.partition(":")[0]
    return posixpath.basename(owner) if repository == "server" else repository  # as in mssql/server


def _read_program(service: Model) -> str:
    command = service.get("command") or service.get("entrypoint") or []
    words = command.split() if isinstance(command, str) else command
    return posixpath.basename(str(words[0])) if words else ""


def _has_word(name: str, pattern: re.Pattern[str]) -> bool:
    words = re.findall(r"[a-z0-9]+", name.lower())
    return any(pattern.fullmatch(word.rstrip("0123456789")) for word in words)


def _has_peers(services: Model, name: str) -> bool:
    return any(are_peers(services, name, other) for other in services if other != name)


def are_peers(services: Model, one: str, other: str) -> bool:
    """Return whether two services have one image, and names that differ at most in their numbers."""
    if re.sub(r"\d+", "", one) != re.sub(r"\d+", "", other):
        return False
    return identify_image(services[one]) == identify_image(services[other])


def _list_writable_mounts(service: Model) -> list[Model]:
    return [mount for mount in service.get("volumes", ()) if mount["type"] in ("bind", "volume") and not mount.get("read_only")]
