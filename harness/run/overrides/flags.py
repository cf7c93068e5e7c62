"""Adds flags to the end of a server's command line, where they override both its configuration file and earlier flags."""

from __future__ import annotations

import posixpath
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from splitbrain.harness.core.protocols.server_programs import name_bitnami_product
from splitbrain.harness.run.overrides import scripts
from splitbrain.harness.run.overrides.errors import Unwritable
from splitbrain.harness.run.overrides.services import Command, Insertion, Service

STARTS_NO_SERVER = ("--version", "--help")
BITNAMI_SCRIPT = "/opt/bitnami/scripts/{}/run.sh"
PASS_ARGUMENTS = 'exec "$$@"'


class Flags(NamedTuple):
    """How a server takes settings on its command line.

    programs         the names of its executable
    form             of one flag, with `{}` for the setting's name and for its value
    other_modes      the flags with which it starts no server, besides --version and --help
    bitnami_apps     Bitnami's images whose start script takes flags from a variable
    bitnami_takes_arguments  the arguments of that script override the variable
    image_variables  a part of an image's name -> the variable from which its start script takes flags
    last_variable    one whose flags an entry script puts after the command
    closed_scripts   a start script that takes no flags -> what it does and what the user must do, as a predicate
    may_lack_shell   its usual image has no shell
    """

    programs: Sequence[str]
    form: str = "--{}={}"
    other_modes: Sequence[str] = ()
    bitnami_apps: Sequence[str] = ()
    bitnami_takes_arguments: bool = True
    image_variables: Mapping[str, str] = {}
    last_variable: str = ""
    closed_scripts: Mapping[str, str] = {}
    may_lack_shell: bool = False


def set_by_flags(service: Service, server: Flags, settings: Sequence[str]) -> None:
    """Give the server these settings, each as NAME=VALUE."""
    flags = " ".join(server.form.format(*setting.split("=", 1)) for setting in settings)
    is_in_command = " ".join(scripts.list_words(service)).endswith(flags)
    is_overridden = _has_later_flag(service, server, settings)
    if is_in_command and not is_overridden:
        raise Unwritable(f"the command of {service.name} already has {flags}, so a script or a later change overrides it")
    if not is_in_command:
        add_flags(service, server, flags)
    if is_overridden and server.last_variable not in service.changed.get("environment", {}):
        _extend_variable(service, server.last_variable, flags)


def _has_later_flag(service: Service, server: Flags, settings: Sequence[str]) -> bool:
    """Return whether `last_variable` may set one of these settings. The value of one that comes from the image is unknown."""
    variable = server.last_variable
    if not variable or (variable not in service.launch.variables and not service.written["environment"].get(variable)):
        return False
    words = service.resolve_variable(variable).lower().split()
    return not words or any(f"--{setting.partition('=')[0]}" in words for setting in settings)


def add_flags(service: Service, server: Flags, flags: str) -> None:
    """Add flags that need no quoting, wherever the service starts its server."""
    script = scripts.find_script(service)
    words = scripts.list_words(service)
    if script is not None and (ends := _find_call_ends(script, server)):
        scripts.insert_into_script(service, script, dict.fromkeys(ends, f" {flags}"))
    elif script is None and _passes_on_flags(service, server):
        _extend_command(service, server, flags)
    elif variable := _find_flag_variable(service, server, words):
        _extend_variable(service, variable, flags)
    elif closed := next((word for word in words if word in server.closed_scripts), ""):
        raise Unwritable(f"the start script of {service.name} {server.closed_scripts[closed]}")
    else:
        raise Unwritable(f"Splitbrain cannot tell how {service.name} passes arguments to its server; add {flags} where that is started")


def _extend_variable(service: Service, name: str, flags: str) -> None:
    service.edit_variable(name, lambda value: f"{value} {flags}".strip())


def _passes_on_flags(service: Service, server: Flags) -> bool:
    """Return whether further words of the service's command would become arguments of the server."""
    if any(_starts_server(call, server) for call in scripts.list_launches(service)):
        return True
    # The command has only flags. If the image's own command names the server, its entry script supplies that name.
    command = scripts.split_command(service.get_command("command"))
    has_images_script = service.written.get("entrypoint") is None and bool(service.launch.entrypoint)
    if not (has_images_script and command and command[0].startswith("-")):
        return False
    return _starts_server([*(service.launch.command or ()), *command], server)


def _find_call_ends(script: scripts.Script, server: Flags) -> list[int]:
    if script.text.startswith(f"{PASS_ARGUMENTS} -"):  # it is from an earlier override
        return [len(script.text)]
    ends = []
    for call in scripts.list_calls(script.text):
        if any(_starts_server(tail, server) for tail in scripts.list_tails([word.text for word in call])):
            ends.append(call[-1].end)
    return ends


def _starts_server(words: Sequence[str], server: Flags) -> bool:
    """Return whether further words of this call would become arguments of the server."""
    call = scripts.strip_wrappers(words)
    if not call or any(flag in call for flag in (*STARTS_NO_SERVER, *server.other_modes)):
        return False
    if posixpath.basename(call[0]) in server.programs:
        return True
    if call[0] in map(BITNAMI_SCRIPT.format, server.bitnami_apps):
        return len(call) > 1 and server.bitnami_takes_arguments
    # The official entry scripts supply the program's name.
    wrappers = words[: len(words) - len(call)]
    return bool(wrappers) and "entrypoint" in wrappers[-1] and (call[0].startswith("-") or call[0].endswith(".conf"))


def _extend_command(service: Service, server: Flags, flags: str) -> None:
    """Append the flags to the command. If that cannot be repeated or extended, leave it alone, and let the entry point add them."""
    command = service.get_command("command")
    appended = [Insertion(f" {flags}")]
    if not scripts.explain_unrepeatable(service, "command", command) and not scripts.has_operator(command):
        scripts.set_command(service, "command", _append(command, flags), appended)
        return
    entrypoint = scripts.split_command(service.get_command("entrypoint"))
    if not server.may_lack_shell or any(word.endswith(".sh") for word in entrypoint):
        wrapper = ["sh", "-c", f"{PASS_ARGUMENTS} {flags}", "sh"]
        scripts.set_command(service, "entrypoint", [*wrapper, *entrypoint], [Insertion(f"{' '.join(wrapper)} ")])
    elif entrypoint and not service.launch.config_path:
        scripts.set_command(service, "entrypoint", _append(entrypoint, flags), appended)
    else:  # this fails with the reason, or else Compose shows whether the flags arrive
        scripts.set_command(service, "command", _append(command, flags), appended)


def _append(command: Command, flags: str) -> Command:
    return f"{command.rstrip()} {flags}" if isinstance(command, str) else [*command, *flags.split()]


def _find_flag_variable(service: Service, server: Flags, words: Sequence[str]) -> str:
    """Return the variable from which the image's start script takes more flags, or ""."""
    for app in server.bitnami_apps:
        if any(BITNAMI_SCRIPT.format(app) in word for word in words):
            return f"{name_bitnami_product(app).upper()}_EXTRA_FLAGS"
    return next((variable for image, variable in server.image_variables.items() if image in service.launch.image), "")
