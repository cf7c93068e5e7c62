"""Completes the facts about a container from the files that it names."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Callable, Mapping, Sequence
from functools import cache
from itertools import pairwise

import msgspec

from splitbrain.harness.clusters.attached import redis_config
from splitbrain.harness.clusters.attached.nats_config import read_nats_config
from splitbrain.harness.clusters.attached.rabbitmq_config import is_rabbitmq_node, read_rabbitmq_config
from splitbrain.harness.core.protocols.containers import Container, find_option_value
from splitbrain.harness.core.secret_search import MAX_FILE_BYTES, SECRETS_FOLDER, Settings
from splitbrain.harness.core.util.shell_words import SHELL_SCRIPT_FLAG, find_file_assignments, list_read_files

FILE_SUFFIX, MAX_SECRET_BYTES = "_FILE", 1000  # a larger file is not a user name or password
PATH_OR_PASSWORD_VAR = "MYSQL_ROOT_PASSWORD"  # Oracle's image reads the file of that name, if there is one
COMMENT_LINE = re.compile(r"^[ \t]*#.*\n?", re.MULTILINE)


CONFIG_ARGUMENT, MAX_CONFIG_BYTES = re.compile(r"(?:-[\w.-]+=)?(/.+\.(?:json|hcl))"), 1 << 16
YAML_ARGUMENT = re.compile(r"[^\s-]\S*\.ya?ml")
DEFAULT_CONFIGS = {"repmgrd": "/etc/repmgr.conf", "mongod": ""}  # programs whose file may have any name -> the one without -f
KAFKA_CLASSES = ("kafka.Kafka", "io.confluent.support.metrics.SupportedKafka")
JAAS_OPTION = "-Djava.security.auth.login.config"


ReadFile = Callable[[str, int], str | None]  # (path in a container, size limit) -> its text; None if it is missing, larger or not text


def add_named_files(container: Container, read: ReadFile, working_folder: str = "") -> Container:
    """Return the facts with the contents of the files that the container's variables and arguments name."""
    read = cache(read)
    env = {**container.env, **_read_file_variables(read, container.env)}
    container = _add_secrets(msgspec.structs.replace(container, env=env), read, working_folder)
    files = _read_config_files(read, container.processes, working_folder)
    return msgspec.structs.replace(container, files=_read_login_files(container, read, working_folder) | files)


def is_bitnami(env: Mapping[str, str]) -> bool:
    """Return whether a container with these variables has one of Bitnami's images, whose scripts read other variables than the official."""
    return bool(env.get("BITNAMI_APP_NAME"))


def _read_file_variables(read: ReadFile, env: Mapping[str, str]) -> dict[str, str]:
    """Read the variables that are passed as files, as images do for secrets: NAME_FILE is the path of the value of NAME."""
    values = {}
    for name, path in env.items():
        if not name.endswith(FILE_SUFFIX) or not path.startswith("/"):
            continue
        # Images treat an empty variable as unset. In Bitnami's, the file overrides one that is set.
        if env.get(name.removesuffix(FILE_SUFFIX)) and not is_bitnami(env):
            continue
        if (text := read(path, MAX_SECRET_BYTES)) is not None:
            values[name.removesuffix(FILE_SUFFIX)] = text.strip()
    return values


def _add_secrets(container: Container, read: ReadFile, working_folder: str) -> Container:
    """Return the facts with its `secrets`, and with the variables to which its command assigns one."""
    script = "\n".join(word for flag, word in pairwise(container.command) if SHELL_SCRIPT_FLAG.fullmatch(flag))
    mounted = [path for path in container.volumes if posixpath.dirname(path) == SECRETS_FOLDER]
    given = container.env.get(PATH_OR_PASSWORD_VAR, "")
    if any(f"{given}/".startswith(f"{mount}/") for mount in container.volumes):  # a password must not be sent as a path
        mounted.append(given)
    secrets = {}
    for path in filter(None, (*mounted, *list_read_files(script, container.env))):
        if (text := read(posixpath.join(working_folder, path), MAX_SECRET_BYTES)) is not None:
            secrets[path] = text.rstrip("\n")  # as a shell does
    assigned = {name: secrets[path] for name, path in find_file_assignments(script, container.env).items() if path in secrets}
    return msgspec.structs.replace(container, env={**container.env, **assigned}, secrets=secrets)


def _read_login_files(container: Container, read: ReadFile, working_folder: str) -> dict[str, str]:
    """Return the files that define the accounts of Redis, NATS or RabbitMQ, each under the path by which it is named.

    One file may name another, so the configuration is parsed here already, and whatever that asks for is kept.
    """
    files: dict[str, str] = {}

    def fetch(path: str) -> str | None:
        if text := read(posixpath.join(working_folder, path), MAX_FILE_BYTES):
            files[path] = COMMENT_LINE.sub("", text)  # the hosts in a sample file's comments would count as peers
        return files.get(path)

    for argv in filter(None, container.processes):
        program, path = find_main_config([argv])
        if posixpath.basename(argv[0]) in redis_config.PROGRAMS:
            redis_config.read_redis_config(redis_config.list_redis_words(container, argv), fetch, is_sentinel=False)
        elif program == "nats" and path:
            read_nats_config(path, container.env, fetch)
        elif is_rabbitmq_node(argv):
            read_rabbitmq_config(container, fetch)
    return files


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
    return Settings(names, container.env, [container.command, *container.processes], {**container.secrets, **container.files}, declared)
