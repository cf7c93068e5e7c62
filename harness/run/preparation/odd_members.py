"""Finds the members of a system that are set up differently from the others, such as the one that founds the cluster.

A setting whose value no two members share is their identity: a name, an id, an address or a volume. Only to lack it makes a difference.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping, Sequence

from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.run.preparation.survey import SystemReport

Settings = Mapping[str, tuple[str, ...]]


def survey_odd_members(system: SystemReport | None, containers: Mapping[str, Container]) -> tuple[str, ...]:
    """Return the containers of a system's odd data nodes."""
    rows = [row for row in system.list_data_nodes() if row.node in containers] if system is not None else []
    primaries = [row.name for row in rows if "primary" in row.role.split()]
    return find_odd_members([containers[row.node] for row in rows], primaries)


def find_odd_members(members: Sequence[Container], primaries: Collection[str]) -> tuple[str, ...]:
    """Return one member of each set-up that the rows of the primary and of a replica may miss."""
    groups = _group_by_set_up(members)
    if len(primaries) == 1:  # of several, those rows take any
        groups = [group for group in groups if set(group) != set(primaries)]
    sizes = [len(group) for group in groups]
    usual = [group for group in groups if len(group) == max(sizes)]
    return tuple(group[0] for group in groups if usual != [group])


def _group_by_set_up(members: Sequence[Container]) -> list[list[str]]:
    settings = {member.name: _read_settings(member) for member in members}
    keys = sorted({key for own in settings.values() for key in own})
    identities = {key for key in keys if _are_distinct([own[key] for own in settings.values() if key in own])}
    groups: dict[tuple[object, ...], list[str]] = {}
    for name, own in sorted(settings.items()):
        set_up = tuple(key in own if key in identities else own.get(key) for key in keys)
        groups.setdefault(set_up, []).append(name)
    return list(groups.values())


def _are_distinct(values: Sequence[object]) -> bool:
    return len(set(values)) == len(values)


def _read_settings(member: Container) -> Settings:
    """Return each setting's values. Its key has neither the member's name nor a number, as the mount point /data1 would."""
    own_name = re.compile(rf"(?<![a-z]){re.escape(member.service or member.name)}(?![a-z])")
    settings: dict[str, tuple[str, ...]] = {}
    for kind, key, value in _list_settings(member):
        neutral = f"{kind} " + re.sub(r"\d+", "", own_name.sub("", key))
        settings[neutral] = (*settings.get(neutral, ()), value)
    return settings


def _list_settings(member: Container) -> Iterator[tuple[str, str, str]]:
    yield "image", "", member.image
    for name, value in sorted(member.env.items()):
        yield "variable", name, value
    for point in sorted({*member.volumes, *member.mounts}):
        yield "mount", point, member.mount_sources.get(point, "")
    option = ""
    for word in member.words():
        if word.startswith("-"):
            option, _, value = word.partition("=")
            yield "option", option, value
        else:
            yield "option", option, word
