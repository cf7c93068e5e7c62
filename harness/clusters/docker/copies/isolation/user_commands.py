"""Refuses a command of the user's that names the original project instead of its copy.

Such commands run on this machine with the user's rights, so nothing confines them. This only catches the usual mistake: a command or script
that was written for the original. A name counts where Docker would look it up, and not as a host name, which the copy keeps:

    docker exec mongo1 mongosh                          refused
    docker compose exec mongo1 mongosh --host mongo2    allowed
"""

from __future__ import annotations

import contextlib
import os
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase
from itertools import pairwise
from pathlib import Path

from splitbrain.harness.clusters.docker.copies.isolation.local_code import separate_substitutions, split_outside_quotes, strip_script
from splitbrain.harness.core.errors import UsageError

MAX_SCRIPT_BYTES = 1 << 18
COMPOSE_FILE_ENDINGS = ("compose.yml", "compose.yaml")  # a script may test that one exists; its health checks name localhost
# Names are searched for without regard to quotes, since a quoted text or a script in another language may hold a command.
WORD = re.compile(r"""[^\s"'=;&|()`<>,\[\]]+""")
END_OF_COMMAND = re.compile(r"[;&|\n()`]")
OWN_VARIABLE = re.compile(r"\$\{?(SPLITBRAIN_|COMPOSE_)")
COMPOSE_OPTIONS_WITH_VALUE = (
    "-p",
    "--project-name",
    "-f",
    "--file",
    "--profile",
    "--env-file",
    "--project-directory",
    "--ansi",
    "--progress",
)
PROJECT_SETTINGS = ("COMPOSE_PROJECT_NAME", "com.docker.compose.project")
PORT_OPTIONS = ("-p", "-P", "--port", "port", "PGPORT", "MYSQL_TCP_PORT")
LOCAL_ADDRESS = re.compile(r"(?:localhost|127\.0\.0\.1|0\.0\.0\.0):(\d+)")
IP_ADDRESS = re.compile(r"\d+(?:\.\d+){3}")
# Of `docker run`: its image and command may be called like any container, so only these options count.
OBJECT_OPTION = re.compile(r"(?:\s(?:-v|--volume|--volumes-from|--net|--network|--link)[ =]+|\b(?:src|source)=)(?:container:)?([\w.-]+)")
EXEC_OPERAND = re.compile(r"\bexec(?:\s+(?:(?:-[dit]*[euw]|--env|--env-file|--user|--workdir)\s+\S+|-\S+))*\s+(\S*)")
IMAGE_COMMANDS = ("build", "buildx", "image", "images", "pull", "tag")
# What Docker is given to read is for a program in a container, where localhost is that container.
PIPED_FILES = re.compile(r"\bcat [^;&|\n]*\|(?= *docker\b)")
MESSAGE = re.compile(r"\s*((do|then|else)\s+)?(echo|printf)\s(?!.*(\$\(|`))", re.DOTALL)


@dataclass(frozen=True)
class Original:
    """The names of the project that is copied.

    objects  its containers, volumes and networks
    ports    the published ones
    mounted  the absolute paths that it mounts writable
    folder   its project directory, if that is not its first file's
    aliases  other project names under which it was started
    addresses  those of its containers
    others   objects that are not known to be its own, but exist before the copy and so cannot be the copy's
    """

    project: str
    objects: Sequence[str]
    files: Sequence[str]
    ports: Sequence[str]
    mounted: Sequence[str] = ()
    folder: str = ""
    aliases: Sequence[str] = ()
    addresses: Sequence[str] = ()
    others: Sequence[str] = ()

    def has_object(self, word: str) -> bool:
        """Return whether an argument of `docker` names one of its objects, perhaps with a path: db:/data."""
        name = word.partition(":")[0]
        projects = "|".join(map(re.escape, (self.project, *self.aliases)))
        return name in self.objects or re.fullmatch(rf"({projects})[-_].*(\$.+|[-_]\d+)", name) is not None

    def has_file(self, word: str) -> bool:
        """Return whether a word may be one of its files. A command may have changed the folder."""
        return os.path.basename(word) in map(os.path.basename, self.files)


def refuse_commands_on_original(commands: Sequence[str], original: Original) -> None:
    """Raise UsageError if a command, or a script that it names, would reach the original."""
    hint = "use `docker compose exec -T SERVICE ...` without -p and -f, which then means the copy"
    for command in commands:
        for place, text in _read_scripts(command).items():
            if name := next(_list_mentions(text, original), ""):
                raise UsageError(f"{place} names {name}, which belongs to the original and not to its copy", "nothing was started", hint)
            if name := next((name for name in _list_operands(text) if name in original.others), ""):
                raise UsageError(f"{place} names {name}, which exists already and so is no part of the copy", "nothing was started", hint)
            if any(map(_drops_variables, _split_commands(text))):
                problem = f"{place} runs Compose with sudo, which drops the copy's variables, so it would act on the original"
                raise UsageError(problem, "nothing was started", "leave out sudo")


def _read_scripts(command: str) -> dict[str, str]:
    """Return a description -> the code, for a command, the scripts that it names on this machine, and those that they name."""
    scripts = [("a command", strip_script(command))]
    folders, seen = {"."}, set()
    for _, text in scripts:  # the list grows
        for words in _split_commands(PIPED_FILES.sub("", text)):
            folders |= {os.path.normpath(folder) for program, folder in pairwise(words) if program == "cd"}
            for path in _find_files(words[: _find_docker(words)], folders):
                if os.path.realpath(path) not in seen and (code := _read_text(path)):
                    seen.add(os.path.realpath(path))
                    folders.add(os.path.dirname(path))
                    scripts.append((f"the script {path}", strip_script(code)))
    return dict(scripts)


def _find_files(words: Sequence[str], folders: set[str]) -> list[str]:
    """Return the files that these words may name. A computed folder, as in $DIR/form.sh, is taken for one of `folders`."""
    if MESSAGE.match(" ".join(words)):
        return []
    names = [os.path.expanduser(name) for word in words for name in (word, re.sub(r"^(\$[^/]*)?/", "", word))]
    paths = [os.path.normpath(os.path.join(folder, name)) for name in names for folder in sorted(folders)]
    return [path for path in paths if os.path.isfile(path) and not path.endswith(COMPOSE_FILE_ENDINGS)]


def _read_text(path: str) -> str:
    """Return the beginning of a file, or "" if it is no text."""
    try:
        with open(path, "rb") as file:
            content = file.read(MAX_SCRIPT_BYTES)
    except OSError:  # then the command fails too
        return ""
    return "" if b"\0" in content else content.decode(errors="replace")


def _split_commands(text: str) -> list[list[str]]:
    return [WORD.findall(part) for part in END_OF_COMMAND.split(text)]


def _drops_variables(words: Sequence[str]) -> bool:
    """Return whether Compose is started without our variables. It would then take the project in the current folder."""
    start = _find_docker(words)
    before, program = words[:start], words[start : start + 2]
    if "sudo" not in before or not any(word.endswith("compose") for word in program):
        return False
    return not any(word in ("-E", "--preserve-env") for word in before) and not any("COMPOSE_FILE" in word for word in words)


def _list_removed_paths(words: Sequence[str], original: Original) -> Iterator[str]:
    """Check the arguments of `rm`. A script that forms a cluster often begins by emptying the mounted data directories."""
    # Where the whole project is mounted, a script's temporary files are in it too.
    project_folder = original.folder or os.path.dirname(original.files[0])
    mounted = [path for path in original.mounted if not Path(project_folder).is_relative_to(path)]
    for word in words[words.index("rm") + 1 :] if "rm" in words else ():
        if word.startswith("-"):
            continue
        for folder in (".", project_folder):
            name = os.path.expanduser(re.sub(r"^\$\{?PWD\}?", ".", word))
            patterns = Path(os.path.abspath(os.path.join(folder, name))).parts
            # The shorter path decides, so that both a part of a mounted folder and its parent match.
            yield from (f"the mounted path {path}" for path in mounted if all(map(fnmatchcase, Path(path).parts, patterns)))


def _list_mentions(text: str, original: Original) -> Iterator[str]:
    for command in split_outside_quotes(text):  # within the quoted arguments of `docker exec`, localhost is the container
        if MESSAGE.match(command):
            continue
        words = WORD.findall(command)
        yield from _list_published_ports(words[: _find_docker(words)], original)
        addresses = IP_ADDRESS.findall(" ".join(words[: _find_docker(words)]))
        yield from (f"the address {address}" for address in addresses if address in original.addresses)
        for part in separate_substitutions(command) if "rm" in command.replace('"', "") else ():
            unquoted = WORD.findall(part.replace('"', ""))  # without its quotes, "$FOLDER"/* is one word
            yield from _list_removed_paths(unquoted[: _find_docker(unquoted)], original)
    for words in _split_commands(text):
        start = _find_docker(words)
        yield from _list_settings(words, original)
        if start == len(words):
            continue
        program, *arguments = words[start:]
        if program.endswith("-compose"):
            yield from _list_compose_options(arguments, original)
        elif "compose" in arguments:
            yield from _list_compose_options(arguments[arguments.index("compose") + 1 :], original)
        else:
            yield from _list_objects(arguments, text, original)


def _find_docker(words: Sequence[str]) -> int:
    """Return the index of the word that starts Docker or Compose, or the number of words."""
    programs = ("docker", "docker-compose", "podman", "podman-compose")
    return next((index for index, word in enumerate(words) if os.path.basename(word) in programs), len(words))


def _list_settings(words: Sequence[str], original: Original) -> Iterator[str]:
    for name, value in pairwise(words):
        if name in PROJECT_SETTINGS and value in (original.project, *original.aliases):
            yield f"the project {value}"
        if name == "COMPOSE_FILE" and any(map(original.has_file, value.split(":"))):
            yield f"the file {value}"


def _list_published_ports(words: Sequence[str], original: Original) -> Iterator[str]:
    ports = LOCAL_ADDRESS.findall(" ".join(words))
    if not any(map(OWN_VARIABLE.search, words)):  # without a node's address, a client connects to this machine
        ports += [value for option, value in pairwise(words) if option in PORT_OPTIONS]
        ports += [word[2:] for word in words if word.startswith(("-p", "-P"))]
    yield from (f"the published port {port}" for port in ports if port in original.ports)


def _list_compose_options(arguments: Sequence[str], original: Original) -> Iterator[str]:
    """Check the options before Compose's subcommand. Any other project than the copy's is taken for the original."""
    has_own_file = any("COMPOSE_FILE" in word for word in arguments)  # another file may add to it, but is not private alone
    words = iter(arguments)
    for option in words:
        if not option.startswith("-"):
            return
        value = next(words, "") if option in COMPOSE_OPTIONS_WITH_VALUE else option[2:]
        if OWN_VARIABLE.match(value):
            continue
        if option == "--project-name" or option.startswith("-p"):
            yield f"the project {value}"
        if (option == "--file" or option.startswith("-f")) and (original.has_file(value) or "$" in value or not has_own_file):
            yield f"the file {value}"


def _list_objects(arguments: Sequence[str], text: str, original: Original) -> Iterator[str]:
    for word in arguments:
        if OWN_VARIABLE.match(word) and "exec" in arguments:  # the rest is a command in the copy's container
            return
        if original.has_object(word):
            yield word
        elif "$" in word and not OWN_VARIABLE.search(word) and word != "$":
            # A loop or an assignment gives the name (`for node in mongo1 mongo2`), or its end (`mongo$i`).
            prefix = word.partition("$")[0]
            yield from (name for name in original.objects if (name.startswith(prefix) if prefix else name in WORD.findall(text)))


def _list_operands(text: str) -> Iterator[str]:
    """Yield the words that `docker` would look up as a container, volume or network."""
    for command in END_OF_COMMAND.split(re.sub("[\"']", "", text)):
        words = command.split()
        call = words[_find_docker(words) :]
        if not call or MESSAGE.match(command) or any(word.endswith("compose") for word in call):
            continue
        action, *arguments = [word for word in call[1:] if word != "container"] or [""]
        if action in ("run", "create"):
            yield from OBJECT_OPTION.findall(" ".join(call))
        elif "exec" in call:
            yield from EXEC_OPERAND.findall(" ".join(call))[:1]
        elif action not in IMAGE_COMMANDS:
            yield from (word.partition(":")[0] for word in arguments)


@contextlib.contextmanager
def export_variables(variables: Mapping[str, str]) -> Iterator[None]:
    """Set variables for whatever the user's code starts during the block: a client program, or a command of a target or fault."""
    previous = {name: os.environ[name] for name in variables if name in os.environ}
    os.environ.update(variables)
    try:
        yield
    finally:
        for name in variables:
            del os.environ[name]
        os.environ.update(previous)
