"""Writes fix.yaml, a Compose override with the server-side fixes of an assessment.

A fix is written for all of its services or for none, since any of them may become the primary.
"""

from __future__ import annotations

import os
from collections.abc import Collection, Iterable, Iterator, Sequence
from pathlib import Path

import msgspec

from splitbrain.harness.check.remedies.fixes import DURABILITY, list_companions
from splitbrain.harness.check.remedies.precedence import explain_crash_loop, explain_failed_save
from splitbrain.harness.check.remedies.restart_policies import explain_unsafe_policy
from splitbrain.harness.core.events.cluster import NodesApart
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.projects import ComposeFiles, HostsAssumed
from splitbrain.harness.core.protocols.applying import APPLY
from splitbrain.harness.core.records.restarts import RESTART_PROGRAM
from splitbrain.harness.core.secrets.masking import MASK
from splitbrain.harness.core.verdicts.fixes import Change, Fix, Override
from splitbrain.harness.run.overrides.command import format_command
from splitbrain.harness.run.overrides.draft import OVERRIDE_FILE, Draft, Edit, EditedFix, make_draft
from splitbrain.harness.run.overrides.erasure import Storage, read_launches
from splitbrain.harness.run.overrides.errors import Unwritable
from splitbrain.harness.run.overrides.project import Project
from splitbrain.harness.run.overrides.writers import find_writer
from splitbrain.harness.store.events import read_events
from splitbrain.harness.store.files import replace_file
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.results import Results


def write_override(
    folder: Path,
    plan: Plan,
    parts: Sequence[Results],
    other_options: Sequence[str] = (),
    all_parts: Iterable[Results] = (),
    is_assessment: bool = False,
    without: Collection[str] = (),
) -> Override:
    """Write the override for the fixes and cures of `parts` into the folder. `plan` and `other_options` are those of the user's request.

    `all_parts` tell where the services keep their data, since a restart policy also recreates those that have passed. The fixes whose
    actions are in `without` are left out.
    """
    plan = plan.after_change()  # the fixes are for the project that the rows have seen
    runs = [read_events(Path(run, "events.jsonl")) for run in dict.fromkeys(part.path for part in (*all_parts, *parts))]
    storage = Storage(runs)
    override = Override()
    copy_plan, project, draft = plan, None, None
    written: list[EditedFix] = []
    client_options: list[str] = []
    fixes = sorted(_list_fixes(parts), key=lambda each: _is_policy(each[0].change))  # a policy may be safe only with the others
    for fix, events in fixes:
        if fix.action in without:
            continue
        if fix.client:
            client_options += fix.options
            override.unapplied[fix.action] = "it is a change to the clients"
            continue
        try:
            if project is None:
                copy_plan = _plan_copy(plan, events)
                project = Project(copy_plan.copy_source, plan.compose, bool(plan.compose_files) and not plan.named_path)
            edited = _edit(fix, events)
            _check_harm(fix, edited, parts, runs, written)
            draft = make_draft(folder, project, storage, [*written, edited], _is_stack(events))
        except Unwritable as error:
            override.unapplied[fix.action] = str(error)
        else:
            written.append(edited)
    override.applied = list(dict.fromkeys(fix.action for fix in written))
    if project is not None and draft is not None:
        override = _store(folder, project, draft, override)
    if project is not None and override.file:
        plan = msgspec.structs.replace(copy_plan, apply=os.path.abspath(folder / override.file), profile=list(project.source.profiles))
        if not is_assessment:  # only that has the row `apply`
            plan = plan.after_change()
    override.costs = {fix.action: fix.cost for fix, _ in fixes if fix.cost}
    if not plan.apply:  # that row would be refused
        plan = msgspec.structs.replace(plan, nemesis=[name for name in plan.nemesis if name != APPLY])
    if override.file or client_options:
        override.command = format_command(plan, client_options, other_options)
    return override


def _is_stack(events: Events) -> bool:
    return any(event.layout.tasks for event in events.select(HostsAssumed))


def _is_policy(change: Change | None) -> bool:
    return change is not None and change.program == RESTART_PROGRAM


def _check_harm(fix: Fix, edited: EditedFix, parts: Sequence[Results], runs: Sequence[Events], written: Sequence[EditedFix]) -> None:
    """Raise Unwritable for a change that would fail or harm, unless something that the override lacks is done first."""
    services = {edit.service for edit in edited.edits}
    actions = [each.action for each in written]
    why = ""
    if _is_policy(edited.change):
        why = explain_unsafe_policy(edited.change, runs, actions) or explain_crash_loop(services, parts, actions)
    elif fix.mechanism in DURABILITY:
        why = explain_failed_save(services, parts)
    if why:
        raise Unwritable(why)


def _list_fixes(parts: Sequence[Results]) -> Iterator[tuple[Fix, Events]]:
    """Yield each fix with its run's events, once for the same services."""
    seen = []
    for part in parts:
        if not (part.fixes or part.cures):
            continue
        events = read_events(Path(part.path, "events.jsonl"))
        services = {node: launch.service for node, launch in read_launches(events).items()}
        for fix in (*part.fixes, *list_companions(part.fixes, events), *part.cures):
            key = (fix.action, fix.change, fix.options, {services.get(node) for node in fix.nodes})
            if key not in seen:
                seen.append(key)
                yield fix, events


def _plan_copy(plan: Plan, events: Events) -> Plan:
    """Return the plan for a copy of the tested project. An override is never tried on a running one."""
    if plan.compose_files:
        return plan
    origin = events.last(ComposeFiles)
    if origin is None or not origin.files:
        raise Unwritable("the Compose files of these containers are not known")
    return msgspec.structs.replace(
        plan,
        compose="",
        compose_files=list(map(os.path.abspath, origin.files)),
        env_file=list(map(os.path.abspath, origin.env_files)),
        project_directory=origin.project_directory and os.path.abspath(origin.project_directory),
    )


def _edit(fix: Fix, events: Events) -> EditedFix:
    if fix.change is None:
        raise Unwritable("Splitbrain cannot write this setting")
    origins = {name: service for event in events.select(HostsAssumed) for name, service in event.layout.origins.items()}
    edits = _list_edits(fix, fix.change, events)
    if split := next((origins[edit.service] for edit in edits if edit.service in origins), ""):
        raise Unwritable(f"each task of {split} is a service of its own in the copy, so Splitbrain cannot check an override of it")
    return EditedFix(fix.action, fix.change, edits)


def _list_edits(fix: Fix, change: Change, events: Events) -> list[Edit]:
    if change.obstacle:
        raise Unwritable(change.obstacle)
    if change.program == RESTART_PROGRAM:
        return _list_policy_edits(change)
    launches = read_launches(events)
    if not fix.nodes or not launches.keys() >= set(fix.nodes):
        raise Unwritable("Docker did not tell how the containers were started")
    if any(MASK in launches[node].config_path for node in fix.nodes):
        raise Unwritable("the path of the configuration has a password in it")
    nodes = list(fix.nodes)
    if find_writer(change.program).changes_all:
        outside = (events.last(NodesApart) or NodesApart({})).nodes
        nodes += [node for node, launch in launches.items() if launch.program == change.program and node not in (*nodes, *outside)]
    return [Edit(launches[node].service, launches[node], change) for node in nodes]


def _list_policy_edits(change: Change) -> list[Edit]:
    """A restart policy depends on no launch, and its service need not be a node."""
    assignments = (setting.rpartition("=") for setting in change.settings)
    return [Edit(service, None, Change(RESTART_PROGRAM, (policy,))) for service, _, policy in assignments]


def _store(folder: Path, project: Project, draft: Draft, override: Override) -> Override:
    """Write the file. Return the override with its file, or with the reason why there is none."""
    try:
        replace_file(folder / OVERRIDE_FILE, draft.text)
    except OSError as error:
        return Override(unapplied=override.unapplied | dict.fromkeys(override.applied, f"{OVERRIDE_FILE} could not be written: {error}"))
    compose = project.list_words([*project.source.files, str(folder / OVERRIDE_FILE)]) if draft.steps else []
    return msgspec.structs.replace(
        override, file=OVERRIDE_FILE, cautions=draft.cautions, steps=draft.steps, compose=compose, steps_command=draft.steps_command
    )
