"""Completes the facts about a container from the files that it names."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Callable, Mapping, Sequence

import msgspec

from splitbrain.harness.core.protocols.containers import Container, find_option_value
from splitbrain.harness.core.secret_search import Settings

FILE_SUFFIX, MAX_SECRET_BYTES = "_FILE", 1000  # a larger file is not a user name or password


CONFIG_ARGUMENT, MAX_CONFIG_BYTES = re.compile(r"(?:-[\w.-]+=)?(/.+\.(?:json|hcl))"), 1 << 16
YAML_ARGUMENT = re.compile(r"[^\s-]\S*\.ya?ml")
DEFAULT_CONFIGS = {"repmgrd": "/etc/repmgr.conf", "mongod": ""}  # programs whose file may have any name -> the one without -f
KAFKA_CLASSES = ("kafka.Kafka", "io.confluent.support.metrics.SupportedKafka")
JAAS_OPTION = "-Djava.security.auth.login.config"


ReadFile = Callable[[str, int], str | None]  # (path in a container, size limit) -> its text; None if it is missing, larger or not text


def add_named_files(container: Container, read: ReadFile, working_folder: str = "") -> Container:
    """Return the facts with the contents of the files that the container's variables and arguments name."""
    env = {**container.env, **_read_file_variables(read, container.env)}
    return msgspec.structs.replace(container, env=env, files=_read_config_files(read, container.processes, working_folder))


def _read_file_variables(read: ReadFile, env: Mapping[str, str]) -> dict[str, str]:
    """Read the variables that are passed as files, as images do for secrets: NAME_FILE is the path of the value of NAME."""
    values = {}
    for name, path in env.items():
        if not name.endswith(FILE_SUFFIX) or not path.startswith("/") or name.removesuffix(FILE_SUFFIX) in env:
            continue
        if (text := read(path, MAX_SECRET_BYTES)) is not None:
            values[name.removesuffix(FILE_SUFFIX)] = text.strip()
    return values


def find_kafka_config(argv: Sequence[str]) -> str:
    """Return the path of a Kafka server's properties file, or "" if this is another program."""
    program = posixpath.basename(argv[0]) if argv else ""
    if program in KAFKA_CLASSES:  # the native image
        return find_option_value(argv, "--config")
    return find_option_value(argv, *KAFKA_CLASSES) if program == "java" else ""


def find_main_config(processes: Sequence[Sequence[str]]) -> tuple[str, str]:
    """Return "kafka", "nats" or "patroni", and the path of the configuration in its arguments; two empty strings if there is none."""
    for argv in filter(None, processes):
        names = [posixpath.basename(word) for word in argv]
        if path := find_kafka_config(argv):
            return "kafka", path
        if names[0] == "nats-server":
            return "nats", find_option_value(argv, "-c", "--c", "-config", "--config")
        if names[0].startswith(("python", "patroni")) and names[-2:-1] in (["patroni"], ["patroni.py"]):
            return "patroni", argv[-1]
    return "", ""


def _read_config_files(read: ReadFile, processes: Sequence[tuple[str, ...]], working_folder: str) -> dict[str, str]:
    """Return path -> content of the configuration files that the processes' arguments name, as `-config=/etc/s3.json` does."""
    paths = {match[1] for argv in processes for word in argv if (match := CONFIG_ARGUMENT.fullmatch(word))}
    for argv in filter(None, processes):
        program = argv[0].rpartition("/")[2]
        if program in DEFAULT_CONFIGS:
            path = find_option_value(argv, "-f", "--config", "--config-file") or DEFAULT_CONFIGS[program]
            if path.startswith("/"):
                paths.add(path)
        if properties := find_kafka_config(argv):
            paths.update(posixpath.join(working_folder, path) for path in (properties, find_option_value(argv, JAAS_OPTION)) if path)
        if any("patroni" in word for word in argv):  # it may be started as a script; its login and its store are in that file
            paths.update(posixpath.join(working_folder, word) for word in argv if YAML_ARGUMENT.fullmatch(word))
    program, path = find_main_config(processes)
    if program == "nats" and path:
        paths.add(posixpath.join(working_folder, path))
    elif program == "patroni" and not YAML_ARGUMENT.fullmatch(path):  # it also takes a folder
        paths.add(posixpath.join(working_folder, path, "patroni.yml"))
    return {path: text for path in sorted(paths) if (text := read(path, MAX_CONFIG_BYTES))}


def describe_settings(container: Container, declared: Sequence[str] = ()) -> Settings:
    """Describe a container for the search for secrets. The `declared` values are known to be secret."""
    names = [container.name, container.service, *container.host_names]
    return Settings(names, container.env, [container.command, *container.processes], container.files, declared)
