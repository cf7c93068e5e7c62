"""A simulated disk for tests of quorum_store's node: it dies at a given step, and keeps a random part of the unsynced data.

It has the methods of quorum_runtime's disk.py. Each file has a current and a synced content, and so does the directory. Once the disk is
`dead` nothing changes, and a call that returns after that point was never acknowledged.
"""


class DiskDied(Exception):
    """A file is missing because the disk died before it was created."""


class File:
    def __init__(self, content=b"", synced=b""):
        self.content, self.synced = content, synced


class FaultyDisk:
    def __init__(self, steps=10**9, files=None):
        self.folder, self.steps_left, self.steps_done = "disk", steps, 0
        self.files = files or {}
        self.durable, self.pending = (
            dict(self.files),
            [],
        )  # pending: unsynced directory changes, as (old name, new name, file)

    @property
    def dead(self):
        return self.steps_left <= 0

    def step(self):
        """Count one step, and return whether the disk is still alive to perform it."""
        self.steps_left -= 1
        self.steps_done += 1
        return not self.dead

    def names(self):
        return sorted(self.files)

    def read(self, name):
        if self.dead and name not in self.files:
            raise DiskDied(name)
        return self.files[name].content

    def append(self, name, data):
        if self.step():
            if name not in self.files:
                self.change(None, name, File())
            self.files[name].content += data

    def cut(self, name, size):
        if self.step():
            self.files[name].content = self.files[name].content[:size]

    def sync(self, name):
        if self.step():
            self.files[name].synced = self.files[name].content

    def sync_names(self):
        if self.step():
            self.durable, self.pending = dict(self.files), []

    def rename(self, old, new):
        if self.step():
            self.change(old, new, self.files[old])

    def remove(self, name):
        if self.step():
            self.change(name, None, None)

    def change(self, old, new, file):
        self.pending.append((old, new, file))
        _apply_rename(self.files, old, new, file)

    def after_kill(self, steps=10**9):
        """Return the disk as it is after the process was killed: Linux still has all unsynced data."""
        left = FaultyDisk(steps, dict(self.files))
        left.durable, left.pending = dict(self.durable), list(self.pending)
        return left

    def after_power_loss(self, rng, steps=10**9):
        """Return the disk after a power loss: each unsynced rename may be lost, and unsynced appends may end anywhere."""
        names = dict(self.durable)
        for change in self.pending:
            if rng.random() < 0.5:
                _apply_rename(names, *change)
        return FaultyDisk(steps, {name: _surviving_file(file, rng) for name, file in names.items()})


def _apply_rename(names, old, new, file):
    names.pop(old, None)
    if new is not None:
        names[new] = file


def _surviving_file(file, rng):
    whole, synced = file.content, file.synced
    left = whole[: rng.choice([len(synced), len(whole), rng.randint(len(synced), len(whole))])] if whole.startswith(synced) else synced
    return File(left, left)
