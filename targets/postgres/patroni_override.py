"""Changes Patroni's configuration, which is a variable, a file, or a folder whose files it merges in alphabetical order."""

from __future__ import annotations

import posixpath
import re
import shlex
from collections.abc import Sequence

import yaml

from splitbrain.harness.core.secrets.written_secrets import has_written_secret
from splitbrain.harness.run.overrides.errors import Unwritable
from splitbrain.harness.run.overrides.preludes import WRITABLE_FOLDER, add_config, add_prelude, can_write_files, format_writing
from splitbrain.harness.run.overrides.scripts import set_command
from splitbrain.harness.run.overrides.services import Insertion, Service, make_digest
from splitbrain.targets.postgres.server_programs import UNREADABLE

FOLDER = f"{WRITABLE_FOLDER}/patroni-fix"
SPILO_VARIABLE, PATRONI_VARIABLE = "SPILO_CONFIGURATION", "PATRONI_CONFIGURATION"


def set_in_patroni(service: Service, settings: Sequence[str]) -> None:
    """Give Patroni these settings, each as SECTION.NAME=VALUE."""
    launch = service.launch
    if variable := _find_variable(service):
        value = service.get_variable(variable)
        if has_written_secret(value) or "$" in value:  # rewriting the YAML could change how an expanded value is quoted
            raise Unwritable(f"{variable} of {service.name} has a password or a variable, so it must be changed in place")
        service.edit_variable(variable, lambda text: _patch(text, settings))
    elif not launch.config_path:
        raise Unwritable(f"Patroni's configuration was not found in {service.name}")
    elif launch.config_path == FOLDER:  # an earlier override has done that
        add_prelude(service, _format_addition(settings))
    elif _start_with_folder(service):
        link = shlex.join(["ln", "-sf", launch.config_path, f"{FOLDER}/patroni.yml"])
        add_prelude(service, f"{_format_addition(settings)}{link}\n")
    elif launch.config_text and not has_written_secret(launch.config_text):
        add_config(service, launch.config_path, _patch(launch.config_text, settings))
    else:
        obstacle = launch.config_obstacle or "has a password"
        raise Unwritable(f"{posixpath.basename(launch.config_path)} in {service.name} {obstacle}, so it must be changed in place")


def _find_variable(service: Service) -> str:
    """Return the variable that has the configuration, or "". Spilo merges it into the file that it generates."""
    launch = service.launch
    is_spilo = "spilo" in launch.image or SPILO_VARIABLE in launch.variables
    if is_spilo:
        return next((name for name in (SPILO_VARIABLE, PATRONI_VARIABLE) if name in launch.variables), SPILO_VARIABLE)
    return PATRONI_VARIABLE if PATRONI_VARIABLE in launch.variables and not launch.config_path else ""


def _patch(text: str, settings: Sequence[str]) -> str:
    config = yaml.safe_load(text) or {}
    for setting in settings:
        path, _, value = setting.partition("=")
        *sections, name = path.split(".")
        section = config
        for key in sections:
            section[key] = section.get(key) or {}
            section = section[key]
        section[name] = True if value == "true" else value
    return str(yaml.safe_dump(config, sort_keys=False))


def _format_addition(settings: Sequence[str]) -> str:
    content = _patch("", settings)
    return format_writing(f"{FOLDER}/with-fix-{make_digest(content)}.yml", content)


def _start_with_folder(service: Service) -> bool:
    """Give Patroni FOLDER in place of the user's file, and return whether that was possible."""
    path = service.launch.config_path
    if not can_write_files(service) or service.launch.config_obstacle == UNREADABLE:
        return False
    call = re.compile(rf"(^|patroni(?:\.py)?\s+){re.escape(path)}(?![\w./-])")
    for key in ("command", "entrypoint"):
        command = service.get_command(key)
        moved = call.sub(rf"\1{FOLDER}", command) if isinstance(command, str) else [call.sub(rf"\1{FOLDER}", word) for word in command]
        if moved != command:
            set_command(service, key, moved, [Insertion(FOLDER, path)])
            return True
    return False
