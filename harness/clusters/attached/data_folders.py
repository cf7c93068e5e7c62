"""Works out where a container keeps its data, and whether a restart keeps it. Nothing is contacted here.

A server's own answer is the best evidence. Without one, the files that the container writes tell: those that it has open for writing, and
those that have changed since its start. Logs, locks, settings, programs and shared memory are no data.
"""

from __future__ import annotations

import posixpath
import re
from collections import defaultdict
from collections.abc import Collection, Iterable, Sequence

import msgspec

from splitbrain.harness.clusters.attached.restart_risks import DATA_PATH
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.core.protocols.server_programs import list_server_programs

NO_DATA = re.compile(
    r"/(proc|sys)/.*|/dev/(?!shm/).*|/dev/shm/(PostgreSQL\.|sem\.).*|.*/(hsperfdata_[^/]*|[^/]*pg_stat_tmp)/.*|.* \(deleted\)|.*/\.[^/]*"
    r"|.*[./_-](pid|lock|lck|LOCK|tmp)|.*pgpass\d*"
    r"|.*\.(conf|cnf|cfg|ini|ya?ml|toml|properties|pem|crt|key|sh|pyc?|so|jar|php|rb|[jt]sx?|css|html|md)"
)
# A write-ahead log may end in .log too, but it has a number for a name, or other files beside it.
MESSAGE_LOG = re.compile(r"(?!.*/\d+\.log$).*[._](log|out|err)(\.[\w.-]+)?|.*/logs?/.*\.(json|txt|csv)|.*/log(file)?")
DATA_WORD = re.compile(r"(?<![a-z])(data|r?db|sqlite|x?wal|aof|raft|store|journal|(bin|commit|data|tx|txn|x)log)(?![a-z])", re.IGNORECASE)
DATABASE_FILE = re.compile(r".*\.(db|sqlite3?|duckdb|wal)(-wal)?")
SIDE_FOLDER = re.compile(r"/(tmp|temp|run|shm|etc|conf|config|\.?cache|logs?|certs?|secrets?|src|static|public)/")
RUNTIME_MOUNT = re.compile(r"/(dev|run|var/run)(/.*)?")  # in memory in most containers; data is there only if a setting says so
CODE_MOUNT = re.compile(r".*/(app|code|workspace|html|www)")
# Files that have only one of these in common do not belong together.
SHARED_FOLDER = re.compile(r"/|/(home|mnt|opt|run|srv|tmp|usr(/local)?(/share|/var)?|var(/lib|/cache|/log|/tmp)?)")
ABSOLUTE_PATH = re.compile(r"(?<![^\s=,])/[^\s=,]+")
GENERAL_VARIABLE = re.compile(r"\w*(HOME|PWD|PATH|TMPDIR)")
ANONYMOUS_VOLUME = re.compile(r"[0-9a-f]{64}")  # the names that Docker makes up
HOST_NAME_PLACEHOLDER = "HOSTNAME"


def is_within(path: str, folder: str) -> bool:
    """Return whether a path is this folder, or is below it."""
    return f"{path}/".startswith(f"{folder.rstrip('/')}/")


def find_mount_point(container: Container, path: str) -> str:
    """Return the mount that holds a path. It is "/" for the container's own file system."""
    return max((point for point in container.mounts if is_within(path, point)), key=len, default="/")


def derive_data_folders(container: Container, opened: Iterable[str], changed: Iterable[str] = ()) -> tuple[str, ...]:
    """Return the folders of the data among the files that a container has `opened` for writing, or that have `changed` in it."""
    files = set(select_data_files(opened))
    # An entry script, or the owner's editor, may have written a closed file. So its place or its name must suggest data too.
    closed = list(filter(_may_be_data, changed))
    files.update(path for path in closed if _is_in_data_volume(container, path))
    if not files:
        files.update(path for path in closed if DATA_WORD.search(path) and "cache/" not in path)
    groups = defaultdict(list)
    for path in files:
        groups[_find_outermost_folder(container, path)].append(posixpath.dirname(path))
    named = _list_named_paths(container)
    return tuple(sorted({_choose_folder(container, outermost, folders, named) for outermost, folders in groups.items()}))


def select_data_files(opened: Iterable[str]) -> tuple[str, ...]:
    """Return those of the files that are open for writing which hold data."""
    return tuple(sorted({path for path in filter(_may_be_data, opened) if DATA_WORD.search(path) or not is_within(path, "/var/log")}))


def select_database_files(written: Iterable[str]) -> tuple[str, ...]:
    """Return those of the files that an embedded database has written. It may open them only for a request."""
    return tuple(sorted(set(filter(DATABASE_FILE.fullmatch, written))))


def find_host_named_folder(container: Container) -> str:
    """Return the folder that has all open data files and is named after a generated host name, as RabbitMQ's is; else "".

    A new container does not find that data. The name is replaced by a placeholder, since it differs in each copy.
    """
    name, files = container.generated_host_name, container.open_data_files
    if not name or not files:
        return ""
    before, found, after = posixpath.commonpath([posixpath.dirname(path) for path in files]).partition(name)
    return before + HOST_NAME_PLACEHOLDER + after.partition("/")[0] if found else ""


def add_data_risk(container: Container, answered: Sequence[str] = ()) -> Container:
    """Return the facts with `no_restart` set if a restart would discard data. `answered` are the folders that its server names."""
    if container.no_restart:
        return container
    # What was seen counts beside the answer, since a link may lead from the server's folder to another file system.
    folders = [*answered, *container.data_folders]
    for point in container.mounts:
        is_inside_data = any(is_within(point, folder) for folder in answered if not SHARED_FOLDER.fullmatch(folder))
        if is_inside_data and _may_be_data(f"{point}/file") and not SIDE_FOLDER.search(f"/{posixpath.basename(point)}/"):
            folders.append(point)
    if not folders:  # nothing shows that the data is elsewhere
        folders = [point for point in container.mounts if DATA_PATH.search(point) or _is_in_data_volume(container, f"{point}/file")]
    for folder in folders:
        if loss := container.mounts.get(find_mount_point(container, folder)):
            return msgspec.structs.replace(container, no_restart=f"{container.name} keeps {folder} in {loss}")
    return _assume_data_risk(container) if container.hides_files and not answered else container


def _assume_data_risk(container: Container) -> Container:
    """Return the facts with `no_restart` set if a restart empties any place where unseen data may be."""
    points = [point for point in container.mounts if not RUNTIME_MOUNT.fullmatch(point)]
    named = [path for path in sorted(_list_named_paths(container)) if _may_be_data(path)]
    for path in (*points, *named):
        if loss := container.mounts.get(find_mount_point(container, path)):
            risk = f"the files of {container.name} could not be listed, and its data may be in {path}, in {loss}"
            return msgspec.structs.replace(container, no_restart=risk)
    return container


def _may_be_data(path: str) -> bool:
    return not NO_DATA.fullmatch(path) and not MESSAGE_LOG.fullmatch(path)


def _is_in_data_volume(container: Container, path: str) -> bool:
    point = find_mount_point(container, path)
    return point in container.volumes and not SIDE_FOLDER.search(f"{point}/") and not CODE_MOUNT.fullmatch(point)


def _find_outermost_folder(container: Container, path: str) -> str:
    """Return the largest folder around a file that can belong to one program."""
    point = find_mount_point(container, path)
    if point != "/":
        return point
    folder = posixpath.dirname(path)
    while not SHARED_FOLDER.fullmatch(folder) and not SHARED_FOLDER.fullmatch(posixpath.dirname(folder)):
        folder = posixpath.dirname(folder)
    return folder


def _list_named_paths(container: Container) -> set[str]:
    words = [word for argv in container.processes for word in argv]
    words += [value for name, value in container.env.items() if not GENERAL_VARIABLE.fullmatch(name)]
    return {posixpath.normpath(path) for word in words for path in ABSOLUTE_PATH.findall(word)}


def _choose_folder(container: Container, outermost: str, folders: Sequence[str], named: Collection[str]) -> str:
    """Return one folder around these, as its owner would name it."""
    common = posixpath.commonpath(folders)
    if not is_within(common, outermost):  # a single file is mounted
        return outermost
    inner_folders = [program.inner_folder for program in list_server_programs() if program.inner_folder]
    if inner := re.search(f"({'|'.join(inner_folders)})$", common):
        around = common[: inner.start()] or "/"
        return outermost if outermost in container.mounts and not is_within(around, outermost) else around
    if configured := [path for path in named if is_within(common, path) and is_within(path, outermost)]:
        return max(configured, key=len)
    return outermost if outermost in container.volumes and DATA_PATH.search(outermost) else common
