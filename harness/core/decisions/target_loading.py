"""Finds a target class by name or by URL and reads its options, registering secret values for masking."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from pathlib import Path
from typing import Any

from splitbrain.harness.core.decisions.system_files import LOADER, has_toml_suffix
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.target import Target, get_declared_options
from splitbrain.harness.core.secrets.masking import find_passwords, mask_option, register_secrets
from splitbrain.harness.core.settings.env_options import resolve_secrets
from splitbrain.harness.core.settings.options import read_options
from splitbrain.harness.core.settings.registry import (
    Untrusted,
    check_declarations,
    find,
    leave_out_if_broken,
    list_installed_targets,
    list_registered,
)
from splitbrain.harness.core.settings.urls import SECRET_NAME, SERVER_NAME, Server, parse_url
from splitbrain.harness.core.util.removed_members import reject_removed_members
from splitbrain.harness.core.util.user_code import reject_async_hooks

REMOVED_MEMBERS = {  # a member that `Target` had -> what to do instead
    "explain_write_loss": "return `sb.Limitations(write_loss=...)` from `limitations()`",
    "explain_manual_restart": "return `sb.Limitations(manual_restart=...)` from `limitations()`",
    "explain_no_recycling": "return `sb.Limitations(no_recycling=...)` from `limitations()`",
    "list_caveats": "return `sb.SettingsReport(caveats=...)` from `report_settings()`",
    "list_assumptions": "return `sb.SettingsReport(assumptions=...)` from `report_settings()`",
    "list_overrides": "return `sb.SettingsReport(overrides=...)` from `report_settings()`",
    "find_unsynced_replicas": "name a missing fsync as a `Risk` with the mechanism power-cut",
    **dict.fromkeys(("conduct", "draw_faults", "fixed_load", "network", "matrix", "quorum", "downgrades"), "delete it"),
}


def load_target_class(name: str) -> type[Target]:
    """Return the target's class, given its registered name, Python file, system file or module."""
    if has_toml_suffix(name) and not isinstance(name, Untrusted):
        described: type[Target] = find("targets", LOADER)(Path(name))
        return described
    cls = find("targets", name, accept=lambda value: isinstance(value, type) and issubclass(value, Target) and hasattr(value, "name"))
    if not (isinstance(cls, type) and issubclass(cls, Target)):
        raise UsageError(f"{name} is not a target", way_out="a target is a subclass of splitbrain.Target; see examples/")
    reject_async_hooks(cls, Target)
    reject_removed_members(cls, REMOVED_MEMBERS)
    check_declarations(name)
    return cls


def list_usable_targets() -> list[str]:
    """Return the names of the registered targets, sorted. An installed one that cannot be loaded is left out with a warning."""
    installed = list_installed_targets()
    usable = set(list_registered("targets")) - {entry_point.name for entry_point in installed}
    for entry_point in installed:
        with leave_out_if_broken(entry_point):
            load_target_class(entry_point.name)
            usable.add(entry_point.name)
    return sorted(usable)


def find_target_for_url(text: str) -> str:
    """Return the name of the registered target that takes this URL. Raise UsageError if there is none."""
    scheme, names = parse_url(text).scheme, list_usable_targets()
    schemes: set[str] = set()
    for name in sorted(names, key=lambda name: not scheme.startswith(name)):  # the likely one first, so that few are imported
        if scheme in (declared := load_target_class(name).url_schemes):
            return name
        schemes.update(declared)
    raise UsageError(f"no target takes {scheme}:// URLs", way_out=f"available: {', '.join(f'{each}://' for each in sorted(schemes))}")


def create_target_for_urls(cls: type[Target], given: Mapping[str, Any], urls: Sequence[str]) -> Target:
    """Construct a target for the servers that these URLs name. Its options include those of the first server.

    Each server gets a complete set of options, so that none inherits the password that is meant for another.
    """
    options = read_target_options(cls, given)
    servers: list[Server] = []
    for url in map(parse_url, urls):
        if url.scheme not in cls.url_schemes:
            schemes = ", ".join(f"{each}://" for each in cls.url_schemes)
            hint = f"give only URLs of one system: {schemes}" if schemes else "declare its `url_schemes`: docs/guides/write-a-target.md"
            raise UsageError(f"target {cls.name} does not take {url.scheme}:// URLs", way_out=hint)
        servers += cls.read_url(url, options)
    if repeated := [server for at, server in enumerate(servers) if server.label in (each.label for each in servers[:at])]:
        raise UsageError(f"the server {repeated[0].label} is given twice", way_out="give each server once")
    unset = {name: "" for server in servers for name in server.options}
    for at, server in enumerate(servers):
        own = {name: value for name, value in server.options.items() if value not in ("", None) and name not in given}
        servers[at] = server._replace(options={**unset, **options, SERVER_NAME: server.host, **own})
        _register_server_secrets(cls, servers[at])
    target = cls(servers[0].options)
    target.run_facts = target.run_facts._replace(servers=servers)
    return target


def _register_server_secrets(cls: type[Target], server: Server) -> None:
    declared = get_declared_options(cls)
    texts = {name: value for name, value in server.options.items() if value and isinstance(value, str)}
    secret = {name for name in texts if (declared[name].secret if name in declared else SECRET_NAME.search(name))}
    register_secrets({texts[name] for name in secret} - {cls.name, *(text for name, text in texts.items() if name not in secret)})


def read_target_options(cls: type[Target], given: Mapping[str, Any]) -> dict[str, Any]:
    """Return a target's options with defaults filled in and `env:NAME` resolved. Raise UsageError for a plain-text secret."""
    declared, resolved = get_declared_options(cls), resolve_target_options(cls, given)
    values = {**{name: option.default for name, option in declared.items()}, **resolved}
    register_option_secrets(cls, values, [name for name, value in given.items() if str(value).startswith("env:")])
    return read_options(declared, resolved, f"target {cls.name}")


def resolve_target_options(cls: type[Target], given: Mapping[str, Any]) -> dict[str, Any]:
    """Return the given options with `env:NAME` resolved. Raise UsageError for a plain-text secret."""
    declared = get_declared_options(cls)
    for name, value in given.items():
        if name in declared and declared[name].secret and value and not str(value).startswith("env:"):
            raise UsageError(f"-o {name}=… in plain text would be stored with the run", way_out=f"export NAME=…; -o {name}=env:NAME")
    return resolve_secrets(dict(given))


def format_target_options(cls: type[Target], given: Mapping[str, Any]) -> list[str]:
    """Return the words of a command line for those options that the target declares, without secrets."""
    declared, words = get_declared_options(cls), []
    for name, value in given.items():
        if name in declared and (value != "" or declared[name].default != ""):  # other options belong to another system in the project
            value_text = f"{value:g}" if isinstance(value, float) else str(mask_option(value))
            words += ["-o", f"{name}=env:NAME" if declared[name].secret and not value_text.startswith("env:") else f"{name}={value_text}"]
    return words


def register_option_secrets(cls: type[Target], values: Mapping[str, Any], from_environment: Collection[str] = ()) -> None:
    """Register for masking: secret options, free text from the environment, and passwords inside any option.

    A password that equals the target's name or another option, such as the user name, cannot be hidden and is skipped.
    """
    declared = get_declared_options(cls)
    texts = {name: str(value) for name, value in values.items() if name in declared and value}
    free_text_options = {name for name, option in declared.items() if option.value_type is str and not option.choices}
    secret_options = {name for name in texts if declared[name].secret or (name in from_environment and name in free_text_options)}
    public_values = {getattr(cls, "name", ""), *(text for name, text in texts.items() if name not in secret_options)}
    register_secrets(
        {*(texts[name] for name in secret_options), *(password for text in texts.values() for password in find_passwords(text))}
        - public_values
    )
