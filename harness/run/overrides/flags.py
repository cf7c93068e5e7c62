"""Adds flags to the end of a server's command line, where they override both its configuration file and earlier flags."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Sequence

from splitbrain.harness.core.written_secrets import has_written_secret
from splitbrain.harness.run.overrides import scripts
from splitbrain.harness.run.overrides.services import Command, Service, Unwritable

PROGRAMS = {
    "redis": ("redis-server", "valkey-server", "redis-stack-server"),
    "postgres": ("postgres", "postmaster"),
    "mysql": ("mysqld", "mariadbd", "mysqld_safe", "mariadbd-safe"),
    "nats": ("nats-server",),
}
FLAG_FORMATS = {"redis": "--{} {}", "postgres": "-c {}={}", "mysql": "--{}={}"}
STARTS_NO_SERVER = frozenset({"--sentinel", "--version", "--help", "--initialize", "--initialize-insecure", "--single"})
BITNAMI_SCRIPT = re.compile(r"/opt/bitnami/scripts/(redis|valkey|postgresql|mysql|mariadb)(?:-cluster|-galera)?/run\.sh")
PASS_ARGUMENTS = 'exec "$$@"'


def set_by_flags(service: Service, server: str, settings: Sequence[str]) -> None:
    """Give the server these settings, each as NAME=VALUE."""
    flags = " ".join(FLAG_FORMATS[server].format(*setting.split("=", 1)) for setting in settings)
    if " ".join(scripts.list_words(service)).endswith(flags):
        raise Unwritable(f"the command of {service.name} already has {flags}, so a script or a stored setting overrides it")
    add_flags(service, server, flags)


def add_flags(service: Service, server: str, flags: str) -> None:
    """Add flags that need no quoting, wherever the service starts its server."""
    script = scripts.find_script(service)
    words = scripts.list_words(service)
    if script is not None and (ends := _find_call_ends(script, server)):
        scripts.insert_into_script(service, script, dict.fromkeys(ends, f" {flags}"))
    elif script is None and _starts_server(words, server):
        _extend_command(service, server, flags)
    elif variable := _find_flag_variable(service, words):
        value = service.get_variable(variable)
        if has_written_secret(value):
            raise Unwritable(f"{variable} of {service.name} has a password, which the file would repeat; move that into a variable")
        service.set_variable(variable, f"{value} {flags}".strip())
    else:
        raise Unwritable(f"the command of {service.name} does not name its server; add {flags} in the script that starts it")


def _find_call_ends(script: scripts.Script, server: str) -> list[int]:
    if script.text.startswith(f"{PASS_ARGUMENTS} -"):  # it is from an earlier override
        return [len(script.text)]
    return [call[-1].end() for call in scripts.list_calls(script.text) if _starts_server([word[0] for word in call], server)]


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
    """Append the flags to the command. If that has a secret, leave it in the user's file, and let the entry point add them."""
    command = service.get_command("command")
    if not scripts.has_secret(command):
        scripts.set_command(service, "command", _append(command, flags))
        return
    entrypoint = scripts.split_command(service.get_command("entrypoint"))
    if server != "nats" or any(word.endswith(".sh") for word in entrypoint):
        scripts.set_command(service, "entrypoint", ["sh", "-c", f"{PASS_ARGUMENTS} {flags}", "sh", *entrypoint])
    elif entrypoint and not service.launch.config_path:  # NATS's image has no shell
        scripts.set_command(service, "entrypoint", _append(entrypoint, flags))
    else:
        raise Unwritable(f"the command of {service.name} has a password, which the file would repeat; move that into a variable")


def _append(command: Command, flags: str) -> Command:
    return f"{command.rstrip()} {flags}" if isinstance(command, str) else [*command, *flags.split()]


def _find_flag_variable(service: Service, words: Sequence[str]) -> str:
    """Return the variable from which the image's start script takes more flags, or ""."""
    if bitnami := BITNAMI_SCRIPT.search(" ".join(words)):
        return f"{bitnami[1].upper()}_EXTRA_FLAGS"
    return "REDIS_ARGS" if "redis-stack" in service.launch.image else ""
