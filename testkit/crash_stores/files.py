"""Stores with one file for each key."""

import contextlib
import json
import os
import subprocess
import tempfile
import uuid
from pathlib import Path

from store_io import exiting_on_errors, read_sealed, seal, sync_folder, write_all, write_synced


class Files:
    survives = "kill"

    def __init__(self, folder):
        self.folder = Path(folder)

    def put(self, key, value):
        (self.folder / "new").write_text(value)
        os.rename(self.folder / "new", self.folder / key)

    def get(self, key):
        return (self.folder / key).read_bytes() if (self.folder / key).exists() else None


class Relink(Files):
    """ALICE: atomicity across calls."""

    def put(self, key, value):
        (self.folder / (version := f"{uuid.uuid4()}.data")).write_text(value)
        self.publish(version, self.folder / key)

    def publish(self, version, link):
        link.unlink(missing_ok=True)
        link.symlink_to(version)


class RelinkFixed(Relink):
    def publish(self, version, link):
        Relink.publish(self, version, self.folder / "new")
        os.rename(self.folder / "new", link)


class RenameThenLink(Relink):
    def publish(self, version, link):
        if link.exists():
            link.rename(self.folder / "old")
        os.link(self.folder / version, link)


class RenameThenLinkFixed(Relink):
    def publish(self, version, link):
        (self.folder / "new").unlink(missing_ok=True)
        os.link(self.folder / version, self.folder / "new")
        os.rename(self.folder / "new", link)


class EmptiesFirst(Files):
    def put(self, key, value):
        (self.folder / key).write_text(value)

    def get(self, key):
        return super().get(key) or None


class EmptiesFirstFixed(Files):
    pass


class LooseBatch:
    """The three values of a batch become visible one by one."""

    survives = "kill"

    def __init__(self, folder):
        self.folder = Path(folder)

    def put_many(self, pairs):
        for key, value in pairs:
            (self.folder / "new").write_text(json.dumps([(key, value)]))
            os.rename(self.folder / "new", self.folder / key)

    def items(self):
        return [pair for path in self.folder.iterdir() if path.name not in ("new", "undo") for pair in json.loads(path.read_text())]


class LooseBatchFixed(LooseBatch):
    def put_many(self, pairs):
        (self.folder / "new").write_text(json.dumps(pairs))
        os.rename(self.folder / "new", self.folder / pairs[0][0])


class DropsUndoLogFirst(LooseBatch):
    """Recovery takes back a partial batch, but first removes the list of its keys. That matters only after a kill in its middle."""

    def __init__(self, folder):
        super().__init__(folder)
        if (self.folder / "undo").exists():
            self.roll_back((self.folder / "undo").read_text().split())

    def roll_back(self, keys):
        (self.folder / "undo").unlink()
        self.remove(keys)

    def remove(self, keys):
        for key in keys:
            (self.folder / key).unlink(missing_ok=True)

    def put_many(self, pairs):
        (self.folder / "undo").write_text(" ".join(key for key, _ in pairs))
        super().put_many(pairs)
        (self.folder / "undo").unlink()


class DropsUndoLogFirstFixed(DropsUndoLogFirst):
    def roll_back(self, keys):
        self.remove(keys)
        (self.folder / "undo").unlink()


class Durable(Files):
    survives = "power"

    def put(self, key, value):
        self.write(self.folder / "new", value.encode())
        self.replace(self.folder / key)

    def write(self, path, data):
        write_synced(path, data)

    def replace(self, path):
        os.rename(self.folder / "new", path)
        sync_folder(self.folder)


class Table(Durable):
    def items(self):
        return [(path.name, path.read_bytes()) for path in self.folder.iterdir() if path.name != "new"]

    def delete(self, key):
        (self.folder / key).unlink(missing_ok=True)
        sync_folder(self.folder)


class UnlinksFirst(Table):
    """Only an overwrite has the bug."""

    def replace(self, path):
        path.unlink(missing_ok=True)
        super().replace(path)


class UnlinksFirstFixed(Table):
    pass


class UnsyncedDelete(Table):
    def delete(self, key):
        (self.folder / key).unlink(missing_ok=True)


class UnsyncedDeleteFixed(Table):
    pass


class UnsyncedFolder(Durable):
    """ALICE: durability of a directory operation."""

    def replace(self, path):
        os.rename(self.folder / "new", path)


class UnsyncedFolderFixed(Durable):
    pass


class UnsyncedRename(Durable):
    """ALICE: ordering, safe rename. The data is synced, but only after the rename."""

    def write(self, path, data):
        path.write_bytes(data)

    def replace(self, path):
        os.rename(self.folder / "new", path)
        with exiting_on_errors():
            sync_folder(path)
        sync_folder(self.folder)


class UnsyncedRenameFixed(Durable):
    pass


class IgnoresShortWrite(Durable):
    def write(self, path, data):
        with open(path, "wb", buffering=0) as file:
            self.write_out(file.fileno(), data)
            os.fsync(file.fileno())

    def write_out(self, fd, data):
        os.write(fd, data)


class IgnoresShortWriteFixed(IgnoresShortWrite):
    def write_out(self, fd, data):
        write_all(fd, data)


class RepeatsShortWrite(IgnoresShortWrite):
    """After a short write it begins again with the first byte."""

    def write_out(self, fd, data):
        while os.write(fd, data) < len(data):
            pass


class RepeatsShortWriteFixed(IgnoresShortWriteFixed):
    pass


class RepeatsSync(Durable):
    """It trusts a second fsync, as PostgreSQL did until 2018."""

    def write(self, path, data):
        with open(path, "wb", buffering=0) as file:
            write_all(file.fileno(), data)
            try:
                os.fsync(file.fileno())
            except OSError:
                self.prepare_retry(file.fileno(), data)
                os.fsync(file.fileno())

    def prepare_retry(self, fd, data):
        pass


class RepeatsSyncFixed(RepeatsSync):
    def prepare_retry(self, fd, data):
        write_all(fd, data, 0)


# Correct, but unusual


class Daemon(Durable):
    """It starts a detached helper that keeps the folder open, as git does."""

    def __init__(self, folder):
        super().__init__(folder)
        subprocess.run(["setsid", "-f", "sleep", "611"], cwd=folder, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, check=True)


class Eager(Files):
    """A crash in its very first start leaves a format file that cannot be read."""

    def __init__(self, folder):
        super().__init__(folder)
        if not (self.folder / "format").exists():
            (self.folder / "format").write_text("{}")
        self.start()

    def start(self):
        json.loads((self.folder / "format").read_text())


class Lazy(Eager):
    """The same, but it reads that file in each call, as a command-line program does."""

    def start(self):
        pass

    def get(self, key):
        Eager.start(self)
        return super().get(key)


class PidLock(Files):
    def __init__(self, folder):
        super().__init__(folder)
        if (lock := self.folder / "lock").exists() and lock.read_text():
            with contextlib.suppress(ProcessLookupError):
                os.kill(int(lock.read_text()), 0)
                raise RuntimeError("the store is in use")
        lock.write_text(str(os.getpid()))


class TemporaryName(Files):
    def put(self, key, value):
        fd, name = tempfile.mkstemp(dir=self.folder, prefix=".app.", suffix=".tmp")
        with open(fd, "w") as file:
            file.write(value)
        os.replace(name, self.folder / key)


class Segments:
    """ALICE: ordering, safe file flush. It never syncs the folder of a new file, but on ext4 the file's own fsync keeps its name."""

    survives = "power"

    def __init__(self, folder):
        self.folder = Path(folder)

    def put(self, key, value):
        write_synced(self.folder / key, seal(value))

    def items(self):
        return [(path.name, line[8:-1]) for path in self.folder.iterdir() for line in read_sealed(path)]
