"""A disk for tests of quorum_store's node: it dies at a given step, and keeps of what was not synced what it likes.

It has the methods of targets/quorum_runtime/disk.py. A file is its content and the part that was synced; names are those that everybody
sees and those that were synced. After the last step nothing changes any more, and `dead` says so: what returns then was never acknowledged.
"""


class Died(Exception):
    """A file is asked for that is not there, because the disk died before."""


class File:
    def __init__(self, content=b"", synced=b""):
        self.content, self.synced = content, synced


class FaultyDisk:
    def __init__(self, steps=10**9, files=None):
        self.folder, self.left, self.done = "disk", steps, 0
        self.files = files or {}
        self.durable, self.pending = (
            dict(self.files),
            [],
        )  # changes of names since they were synced: (name that goes, name that comes, file)

    @property
    def dead(self):
        return self.left <= 0

    def step(self):
        """Whether this step still happens."""
        self.left -= 1
        self.done += 1
        return not self.dead

    def names(self):
        return sorted(self.files)

    def read(self, name):
        if self.dead and name not in self.files:
            raise Died(name)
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
        _change(self.files, old, new, file)

    def after_kill(self, steps=10**9):
        """The process died: the kernel has everything."""
        left = FaultyDisk(steps, dict(self.files))
        left.durable, left.pending = dict(self.durable), list(self.pending)
        return left

    def after_power_loss(self, rng, steps=10**9):
        """Unsynced names and contents survive or not, each as it likes; a file that was appended to may end anywhere."""
        names = dict(self.durable)
        for change in self.pending:
            if rng.random() < 0.5:
                _change(names, *change)
        return FaultyDisk(steps, {name: _left_of(file, rng) for name, file in names.items()})


def _change(names, old, new, file):
    names.pop(old, None)
    if new is not None:
        names[new] = file


def _left_of(file, rng):
    whole, synced = file.content, file.synced
    left = whole[: rng.choice([len(synced), len(whole), rng.randint(len(synced), len(whole))])] if whole.startswith(synced) else synced
    return File(left, left)
