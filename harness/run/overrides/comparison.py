"""Checks an override before it is offered: resolved by Compose, the project must differ in the intended settings alone.

The intention is what each `Service` has recorded. It is applied to the resolved project, so the check does not rely on how Splitbrain has
read the user's files. A difference is named by its key, since a value may be a secret.
"""

from __future__ import annotations

import copy
import posixpath
import re
from collections.abc import Mapping, Sequence, Set
from typing import Any

from splitbrain.harness.clusters.docker.compose.model import Model
from splitbrain.harness.clusters.docker.copies.project.long_syntax import SECTIONS
from splitbrain.harness.run.overrides.errors import Unwritable
from splitbrain.harness.run.overrides.scripts import split_command
from splitbrain.harness.run.overrides.services import COMMAND_KEYS, Insertion, Service, select_command

WORD_END = "\0"
ORDERED_KEYS = (*COMMAND_KEYS, "dns", "dns_search", "env_file")
INSERTION_PART = re.compile(r"(?P<dollar>\$\$)|(?P<variable>\$\w+|\$\{[^}]*\})|(?P<space> )|.", re.DOTALL)


def compare_projects(before: Model, after: Model, services: Sequence[Service]) -> None:
    """Raise Unwritable unless the resolved projects differ exactly as these services intend."""
    for service in services:
        if service.name not in before["services"]:
            raise Unwritable(f"Compose finds no service {service.name} in the project's files")
    if before["name"] != after["name"] or before["services"].keys() != after["services"].keys():
        raise Unwritable("with it, Compose would change the project's name or its list of services")
    edited = {service.name: service for service in services}
    for name, old in before["services"].items():
        new = after["services"][name]
        if name in edited:
            _compare_edited(old, new, edited[name])
        else:
            _compare_keys(old, new, name)
    new_keys = {
        "volumes": {mount["source"] for service in services for mount in service.list_mounts()},
        "configs": {use["source"] for service in services for use in service.list_configs()},
    }
    for section in SECTIONS:
        added = new_keys.get(section, set())
        kept = {key: value for key, value in after.get(section, {}).items() if key not in added}
        if kept != before.get(section, {}):
            raise Unwritable(f"with it, Compose would also change the project's {section}")


def _compare_edited(old: Model, new: Model, service: Service) -> None:
    expected, actual = copy.deepcopy(old), dict(new)
    if not service.changed.keys().isdisjoint(COMMAND_KEYS):
        _compare_commands(old, new, service)
        for key in COMMAND_KEYS:
            expected.pop(key, None)
            actual.pop(key, None)
    _compare_mounts(expected.pop("volumes", []), actual.pop("volumes", []), service)
    _compare_configs(expected.pop("configs", []), actual.pop("configs", []), service)
    _compare_variables(expected.pop("environment", {}), actual.pop("environment", {}), service)
    _merge_into(expected, {key: value for key, value in service.changed.items() if key not in (*COMMAND_KEYS, "environment")})
    if "restart_policy" in service.changed.get("deploy", {}) and actual.get("restart") == "always":
        expected["restart"] = "always"  # from 5.7.2, Compose derives it from that policy
    _drop_inherited([expected, actual], {key for key in old.keys() | new.keys() if old.get(key) != new.get(key)})
    _compare_keys(_drop_empty(expected), _drop_empty(actual), service.name)


def _drop_inherited(services: Sequence[Model], changed: Set[str]) -> None:
    """From 5.6.0, Compose repeats a service's settings in its `pre_start` hooks. Those that change are judged once, in the service."""
    for keys in services:
        if hooks := keys.get("pre_start"):
            keys["pre_start"] = [{key: value for key, value in hook.items() if key not in changed} for hook in hooks]


def _compare_keys(expected: Mapping[str, Any], actual: Mapping[str, Any], name: str) -> None:
    for key in sorted(expected.keys() | actual.keys()):
        if not _is_equivalent(key, expected.get(key), actual.get(key)):
            raise _make_error(key, name)


def _is_equivalent(key: str, expected: object, actual: object) -> bool:
    """Given any second file, Compose 1 sorts the ports, mounts and similar lists of every service, and drops their duplicates."""
    if key in ORDERED_KEYS or not isinstance(expected, list) or not isinstance(actual, list):
        return expected == actual
    return all(item in actual for item in expected) and all(item in expected for item in actual)


def _make_error(key: str, name: str) -> Unwritable:
    return Unwritable(f"with it, Compose would change `{key}` of {name} in an unintended way")


def _merge_into(settings: Model, changes: Mapping[str, Any]) -> None:
    for key, value in changes.items():
        if isinstance(value, dict):
            _merge_into(settings.setdefault(key, {}), value)
        else:
            settings[key] = value


def _drop_empty(settings: Model) -> Model:
    """Leave out the empty mappings with which Compose completes `deploy`."""
    deploy = {key: value for key, value in settings.get("deploy", {}).items() if value != {}}
    return settings | {"deploy": deploy}


def _compare_commands(old: Model, new: Model, service: Service) -> None:
    """Each insertion must have arrived, and without the insertions, both services must run the same words."""
    before, after = _join_words(old, service), _join_words(new, service)
    for insertion in dict.fromkeys(reversed(service.insertions)):
        before, count_before = _take_out(insertion, before)
        after, count_after = _take_out(insertion, after)
        if count_after <= count_before:
            raise Unwritable(f"Compose would drop the change from the command of {service.name}")
    if before != after:
        raise _make_error("command", service.name)


def _join_words(keys: Model, service: Service) -> str:
    commands = [select_command(keys, key, service.launch) or [] for key in COMMAND_KEYS]
    return WORD_END.join(str(word) for command in commands for word in split_command(command))


def _take_out(insertion: Insertion, words: str) -> tuple[str, int]:
    """Return the words as they would be without the insertion, and how often they have it."""
    patterns = {"variable": f"[^{WORD_END}]*?", "space": f"[ {WORD_END}]"}
    pattern = "".join(patterns.get(part.lastgroup or "", re.escape(part[0])) for part in INSERTION_PART.finditer(insertion.text))
    return re.subn(pattern, lambda _: insertion.replaces, words)


def _compare_variables(old: Mapping[str, Any], new: Mapping[str, Any], service: Service) -> None:
    expected, actual = dict(old), dict(new)
    for name, edit in service.variable_edits:
        expected[name] = edit(str(expected.get(name) or "")).strip()
        actual[name] = str(actual.get(name) or "").strip()
    _compare_keys(expected, actual, service.name)


def _compare_configs(old: Sequence[Model], new: Sequence[Model], service: Service) -> None:
    """A new file replaces an earlier one at its path."""
    added = service.list_configs()
    kept = [use for use in old if all(use.get("target") != other["target"] for other in added)]
    if not _is_equivalent("configs", [*kept, *added], list(new)):
        raise _make_error("configs", service.name)


def _compare_mounts(old: Sequence[Model], new: Sequence[Model], service: Service) -> None:
    """A new volume may replace only an anonymous one."""
    expected = {posixpath.normpath(mount["target"]): mount for mount in old}
    actual = {posixpath.normpath(mount["target"]): mount for mount in new}
    if len(actual) - len(new) != len(expected) - len(old):
        raise Unwritable(f"with it, {service.name} would have two mounts at one path")
    for mount in service.list_mounts():
        target = posixpath.normpath(mount["target"])
        replaced, added = expected.pop(target, {}), actual.pop(target, {})
        if replaced.get("source"):
            raise Unwritable(f"the Compose files already mount something at {target} of {service.name}")
        if any(added.get(key) != mount.get(key) for key in ("type", "source", "read_only")):
            raise _make_error("volumes", service.name)
    if expected != actual:
        raise _make_error("volumes", service.name)
