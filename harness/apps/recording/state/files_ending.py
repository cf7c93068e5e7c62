"""Puts back the files of checkpoint 0 for good, with the held ones, and verifies them. What cannot be put back costs only itself."""

from __future__ import annotations

from splitbrain.harness.apps.recording.state.files_agent import FILE, FOLDER, Entry
from splitbrain.harness.apps.recording.state.files_tree import Hold, Plan, Tree
from splitbrain.harness.apps.recording.state.restorable import RestoreError
from splitbrain.harness.core.util.formatting import format_count

MAX_ROUNDS = 2  # the application may write meanwhile


def compare_all(tree: Tree) -> Plan:
    """Read every file that can be reached, and return what differs from checkpoint 0."""
    if not tree.helper.roots:
        return {}
    tree.give_up_unreachable()
    tree.look(is_thorough=True)
    tree.note_holders(is_everyone=True)
    plan = tree.compare(0)
    holds = tree.list_holds(plan)
    return {key: entry for key, entry in plan.items() if tree.find_hold(key) in (None, *holds)}


def put_back(tree: Tree) -> list[str]:
    """Restore as much as possible, and raise RestoreError if that is not all. Return a clause for each harmless difference."""
    tree.contents = "digests"
    plan = compare_all(tree)
    errors = [RestoreError(f"{title} is in no running container of the project", way_out="start its service") for title in tree.unreachable]
    for folder in sorted(set(filter(None, map(tree.find_server_folder, plan)))):
        errors.append(RestoreError(f"{tree.name(folder)} is the folder of a running server", way_out="stop that server"))
    holds = []
    for hold in tree.list_holds(key for key in plan if not tree.find_server_folder(key)):
        if why := explain_no_halt(tree, hold):
            errors.append(RestoreError(why, way_out="end that process"))
        else:
            holds.append(hold)
    remarks = []
    with tree.helper.halt(sorted({container for hold in holds for container in hold.containers})):
        try:
            remarks = _write_and_verify(tree, holds)
        except RestoreError as error:
            errors.append(error)
    if errors:
        raise RestoreError("; ".join(error.seen for error in errors), way_out=errors[0].way_out)
    return remarks


def explain_no_halt(tree: Tree, hold: Hold) -> str:
    """Return why the holders of some files cannot be halted, or ""."""
    for container in hold.containers:
        if container not in tree.helper.containers:
            return f"a process outside the project has {hold.title} open for writing"
        if why := tree.helper.explain_no_restart(container):
            return f"{hold.title} can be restored only with a restart of {tree.helper.containers[container]}, but {why}"
    return ""


def _write_and_verify(tree: Tree, holds: list[Hold]) -> list[str]:
    """Restore the files that are free, or in holds whose containers are halted."""

    def compare() -> Plan:
        changed = tree.compare(0).items()
        return {key: entry for key, entry in changed if tree.find_hold(key) in (None, *holds) and not tree.find_server_folder(key)}

    if holds:
        tree.look(is_thorough=True)
    why = ""
    for _ in range(MAX_ROUNDS):
        if plan := compare():
            why = _write_what_is_intact(tree, plan)
            tree.look(is_thorough=bool(holds))
    lost = []
    remarks = []
    for key, old in sorted(compare().items()):
        new = tree.versions.present.get(key)
        if _differs_only_in_time(old, new):  # as after a write to an ignored file, or on a file system with coarse times
            continue
        if not old and new and new.kind == FOLDER and not why:
            remarks.append(f"the new folder {tree.name(key)} remains, since it holds a log, a socket or a mount")
        else:
            lost.append(key)
    if lost:
        count = format_count(len(lost), "path")
        raise RestoreError(f"{count} could not be put back, such as {tree.name(lost[0])}: {why or 'it still differs after it was written'}")
    return remarks


def _write_what_is_intact(tree: Tree, plan: Plan) -> str:
    """Carry out a plan, without the files whose copy is damaged. Return a problem, or ""."""
    damaged = {}
    for key, entry in plan.items():
        try:
            if entry and entry.kind == FILE:
                for digest in entry.content:
                    tree.read_chunk(digest)
        except RestoreError as error:
            damaged[key] = error.seen
    if damaged:
        # Held files are of use only together. Nothing is removed, since a new file may be a damaged one under another name.
        broken = tree.list_holds(damaged)
        plan = {
            key: entry
            for key, entry in plan.items()
            if key not in damaged and tree.find_hold(key) not in broken and (entry or tree.find_hold(key))
        }
    try:
        tree.write(plan, 0, is_lasting=True)
    except RestoreError as error:  # the agent has done the other steps
        return error.seen
    return next(iter(damaged.values()), "")


def _differs_only_in_time(old: Entry | None, new: Entry | None) -> bool:
    return bool(old and new and old._replace(modified=0) == new._replace(modified=0))
