"""Adds flags to the end of a server's command line, where they override both its configuration file and earlier flags."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Sequence

from splitbrain.harness.run.overrides import scripts
from splitbrain.harness.run.overrides.errors import Unwritable
from splitbrain.harness.run.overrides.services import Command, Insertion, Service

PROGRAMS = {
    "redis": ("redis-server", "valkey-server", "redis-stack-server"),
    "postgres": ("postgres", "postmaster"),
    "mysql": ("mysqld", "mariadbd", "mysqld_safe", "mariadbd-safe"),
    "nats": ("nats-server",),
}
FLAG_FORMATS = {"redis": "--{} {}", "postgres": "-c {}={}", "mysql": "--{}={}"}
STARTS_NO_SERVER = frozenset({"--sentinel", "--version", "--help", "--initialize", "--initialize-insecure", "--single"})
BITNAMI_SCRIPT = re.compile(r"/opt/bitnami/scripts/(redis|valkey|postgresql|mysql|mariadb)(?:-cluster|-galera)?/run\.sh")
BITNAMI_REPMGR = "/opt/bitnami/scripts/postgresql-repmgr/run.sh"
LAST_FLAGS = "VALKEY_EXTRA_FLAGS"  # the entry script of Valkey's image puts these after the command
PASS_ARGUMENTS = 'exec "$$@"'


def set_by_flags(service: Service, server: str, settings: Sequence[str]) -> None:
    """Give the server these settings, each as NAME=VALUE."""
    flags = " ".join(FLAG_FORMATS[server].format(*setting.split("=", 1)) for setting in settings)
    is_in_command = " ".join(scripts.list_words(service)).endswith(flags)
    is_overridden = server == "redis" and _has_later_flag(service, settings)
    if is_in_command and not is_overridden:
        raise Unwritable(f"the command of {service.name} already has {flags}, so a script or a later change overrides it")
    if not is_in_command:
        add_flags(service, server, flags)
    if is_overridden and LAST_FLAGS not in service.changed.get("environment", {}):
        _extend_variable(service, LAST_FLAGS, flags)


def _has_later_flag(service: Service, settings: Sequence[str]) -> bool:
    """Return whether Valkey's variable may set one of these settings. The value of one that comes from the image is unknown."""
    if LAST_FLAGS not in service.launch.variables and not service.written["environment"].get(LAST_FLAGS):
        return False
    words = service.resolve_variable(LAST_FLAGS).lower().split()
    return not words or any(f"--{setting.partition('=')[0]}" in words for setting in settings)


def add_flags(service: Service, server: str, flags: str) -> None:
    """Add flags that need no quoting, wherever the service starts its server."""
    script = scripts.find_script(service)
    words = scripts.list_words(service)
    if script is not None and (ends := _find_call_ends(script, server)):
        scripts.insert_into_script(service, script, dict.fromkeys(ends, f" {flags}"))
    elif script is None and _passes_on_flags(service, server):
        _extend_command(service, server, flags)
    elif variable := _find_flag_variable(service, words):
        _extend_variable(service, variable, flags)
    elif BITNAMI_REPMGR in words:
        raise Unwritable(f"the start script of {service.name} passes no flags to PostgreSQL; change its postgresql.conf")
    else:
        raise Unwritable(f"Splitbrain cannot tell how {service.name} passes arguments to its server; add {flags} where that is started")


def _extend_variable(service: Service, name: str, flags: str) -> None:
    service.edit_variable(name, lambda value: f"{value} {flags}".strip())


def _passes_on_flags(service: Service, server: str) -> bool:
    """Return whether further words of the service's command would become arguments of the server."""
    if any(_starts_server(call, server) for call in scripts.list_launches(service)):
        return True
    # The command has only flags. If the image's own command names the server, its entry script supplies that name.
    command = scripts.split_command(service.get_command("command"))
    has_images_script = service.written.get("entrypoint") is None and bool(service.launch.entrypoint)
    if not (has_images_script and command and command[0].startswith("-")):
        return False
    return _starts_server([*(service.launch.command or ()), *command], server)


def _find_call_ends(script: scripts.Script, server: str) -> list[int]:
    if script.text.startswith(f"{PASS_ARGUMENTS} -"):  # it is from an earlier override
        return [len(script.text)]
    ends = []
    for call in scripts.list_calls(script.text):
        if any(_starts_server(tail, server) for tail in scripts.list_tails([word.text for word in call])):
            ends.append(call[-1].end)
    return ends


def _starts_server(words: Sequence[str], server: str) -> bool:
    """Return whether further words of this call would become arguments of the server."""
    call = scripts.strip_wrappers(words)
    if not call or not STARTS_NO_SERVER.isdisjoint(call):
        return False
    if posixpath.basename(call[0]) in PROGRAMS[server]:
        return True
    if BITNAMI_SCRIPT.fullmatch(call[0]):  # its arguments override its variable, except for MySQL
        return len(call) > 1 and server != "mysql"
    # The official entry scripts supply the program's name.
    wrappers = words[: len(words) - len(call)]
    return bool(wrappers) and "entrypoint" in wrappers[-1] and (call[0].startswith("-") or call[0].endswith(".conf"))


def _extend_command(service: Service, server: str, flags: str) -> None:
    """Append the flags to the command. If that cannot be repeated or extended, leave it alone, and let the entry point add them."""
    command = service.get_command("command")
    appended = [Insertion(f" {flags}")]
    if not scripts.explain_unrepeatable(service, "command", command) and not scripts.has_operator(command):
        scripts.set_command(service, "command", _append(command, flags), appended)
        return
    entrypoint = scripts.split_command(service.get_command("entrypoint"))
    if server != "nats" or any(word.endswith(".sh") for word in entrypoint):
        wrapper = ["sh", "-c", f"{PASS_ARGUMENTS} {flags}", "sh"]
        scripts.set_command(service, "entrypoint", [*wrapper, *entrypoint], [Insertion(f"{' '.join(wrapper)} ")])
    elif entrypoint and not service.launch.config_path:  # NATS's image has no shell
        scripts.set_command(service, "entrypoint", _append(entrypoint, flags), appended)
    else:  # this fails with the reason, or else Compose shows whether the flags arrive
        scripts.set_command(service, "command", _append(command, flags), appended)


def _append(command: Command, flags: str) -> Command:
    return f"{command.rstrip()} {flags}" if isinstance(command, str) else [*command, *flags.split()]


def _find_flag_variable(service: Service, words: Sequence[str]) -> str:
    """Return the variable from which the image's start script takes more flags, or ""."""
    if bitnami := BITNAMI_SCRIPT.search(" ".join(words)):
        return f"{bitnami[1].upper()}_EXTRA_FLAGS"
    return "REDIS_ARGS" if "redis-stack" in service.launch.image else ""
