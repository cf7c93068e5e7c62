"""Finds the servers that were not recognized by their programs, since replacing files under a running server corrupts its data.

A container counts as one if it keeps files open for writing, other than logs and SQLite, and

    they are in a folder that has one of SERVER_FILES (files_tree.py), or
    it listens and calls no other service, and the application calls it or those files change while it is idle.
"""

from __future__ import annotations

import time

from splitbrain.harness.apps.recording.state.files_roots import is_used_by, list_servers
from splitbrain.harness.apps.recording.state.files_tree import Tree
from splitbrain.harness.apps.recording.state.ownership import MOUNT_OPTION, Project
from splitbrain.harness.clusters.survey.detection import detect_systems
from splitbrain.harness.clusters.survey.services import APPLICATION_KINDS, get_service_name, map_services

IDLE_S = 1.0  # Kafka's controller, for one, writes every 0.5 s


def set_servers_apart(project: Project, tree: Tree) -> list[str]:
    """Fill `project.unrecognized`, and let a tree ignore the files of all servers. Return a note for each folder of a known one."""
    known = list_servers(project)
    notes = []
    for name, identity in project.ids.items():
        service = project.application.get_service(name)
        keys = tree.open_files.get(identity, set())
        if not keys:
            continue
        if name in known:  # such as its write-ahead log, on a volume that it shares
            for folder in sorted({key.rpartition("/")[0] or key for key in keys}):
                notes.append(f"files in {tree.name(folder)} are not restored, since the server {service} writes there")
                tree.ignore(folder)
            continue
        is_certain = any(map(tree.find_server_folder, keys))
        if is_certain or _behaves_like_a_server(project, tree, name):
            roots = {number: root.title for number, root in enumerate(tree.helper.roots) if is_used_by(project, root, name)}
            clause = f"{service} runs a server that was not recognized, so {', '.join(roots.values())} is neither observed nor restored"
            hint = f"; if it is a part of the application, add {MOUNT_OPTION} {service}:/FOLDER"
            project.unrecognized[name] = clause if is_certain else clause + hint
            for number in roots:
                tree.ignore(str(number))
    return notes


def _behaves_like_a_server(project: Project, tree: Tree, name: str) -> bool:
    containers = project.application.containers
    service = get_service_name(containers[name])
    if not containers[name].ports or service in dict(project.folders):  # the user knows better
        return False
    services, links = map_services(containers, detect_systems(containers), {key: facts.calls for key, facts in containers.items()})
    callers = {link.source for link in links if link.to == service}
    called = {link.to for link in links if link.source == service}
    if called - callers:  # only the members of a cluster call each other
        return False
    others = [other for other in services if other.name != service and other.kind in APPLICATION_KINDS]
    if not any(other.ports for other in others):  # nothing else could receive the requests
        return False
    if any(other.name in callers for other in others):
        return True
    holds = {tree.find_hold(key) for key in tree.open_files[project.ids[name]]}
    tree.look()
    time.sleep(IDLE_S)
    return any(tree.find_hold(key) in holds for key in tree.look())
