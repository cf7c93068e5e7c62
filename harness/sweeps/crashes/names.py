"""Turns a file's path into a glob that also matches its successors, and the same file in another run.

Numbers, hashes, their two-digit folders, UUIDs, temporary names and the run's id become `*`: `wal/0000-01ab.wal` gives `./wal/*.wal`.
The spelling of one name cannot tell every random one, so `Names` also learns them from the names that a node creates only once.
"""

from __future__ import annotations

import glob
import os
import re
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from functools import lru_cache
from typing import NamedTuple

from splitbrain.harness.core.protocols.points import Call, translate_glob

WILDCARD = "\0"  # until the rest is escaped; no path has it
_UUID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", re.IGNORECASE)
_TEMPORARY = re.compile(r"(?<![A-Za-z])(tmp\.?)(?:[a-z0-9_]{8}|[A-Za-z0-9]{6}|[A-Za-z0-9]{10})(?![A-Za-z0-9])")  # Python, Rust, mktemp
_HASH_FOLDER = re.compile(r"(?<![^/])(?!db/)[a-f]{2}(?=/)")  # as in objects/ab/cdef01; one with a digit counts as a number
_HEX_SUFFIX = re.compile(r"(?<![^/])(log|snapshot)\.(?!db$)[a-f]+$")  # ZooKeeper's log.ea follows log.e9; other such suffixes name formats
_VERSIONED_SUFFIX = re.compile(r"\.(sqlite3|h5|bz2|lz4)")  # a format's name, unlike .log2
_WORD = re.compile(r"\.?[A-Za-z0-9]+")
_HEX = re.compile(r"[0-9a-f]+|[0-9A-F]+")
_NUMBERED = re.compile(r"([a-z]+|[A-Z]+|[A-Z][a-z]+)\d+")
_CAMEL_CASE = re.compile(r"[A-Z]?[a-z]{2,}([A-Z][a-z]{2,})*[A-Z]{0,3}")
MIN_RANDOM_CHARS = 6
MIN_BRANCHES = 5  # different characters at one place of otherwise equal names, from which on that place counts as random
MIN_KEPT_NAMES = 8  # for a pattern of names that are not renamed or removed; two suffice for those that are
MAX_NAMES = 5000


class Family(NamedTuple):
    """Temporary names: a prefix, between `shortest` and `longest` random characters, and a suffix."""

    prefix: str
    shortest: int
    longest: int
    suffix: str

    def matches(self, name: str) -> bool:
        """Return whether a name is one of these."""
        random_chars = len(name) - len(self.prefix) - len(self.suffix)
        return self.shortest <= random_chars <= self.longest and name.startswith(self.prefix) and name.endswith(self.suffix)


class Entry(NamedTuple):
    """A name in a folder. The folder is given by its glob."""

    folder: str
    name: str


class Affixes(NamedTuple):
    """The prefix and the suffix that some names share, and what each name has between them."""

    prefix: str
    middles: list[str]
    suffix: str


class Names:
    """Generalizes the paths of one run. `families` are those that it has learned, or was given."""

    def __init__(self, run_id: str, families: Iterable[tuple[str, int, int, str]] = ()) -> None:
        self._run_id = run_id
        self.families = tuple(Family(*each) for each in families)
        self._created: Counter[Entry] = Counter()  # how often each was created
        self._gone: set[Entry] = set()  # those that were renamed or removed
        self._spellings: Counter[Entry] = Counter()  # an entry with a glob as its name -> how many names it stands for
        self._globs: dict[str, str] = {}

    def generalize(self, path: str) -> str:
        """Return the glob for a path that is relative to the data folder."""
        if path not in self._globs:
            names = path.replace(self._run_id, WILDCARD).split("/")
            self._globs[path] = generalize_path("/".join(map(self._blank, names)), self._run_id)
        return self._globs[path]

    def _blank(self, name: str) -> str:
        return next((f"{each.prefix}{WILDCARD}{each.suffix}" for each in self.families if each.matches(name)), name)

    def observe(self, calls: Sequence[Call]) -> bool:
        """Learn from more calls. Return whether they have a name that may be temporary, but needs a second example to tell."""
        created = self._note_entries(calls)
        if created:
            self._learn_families()
        return any(self._needs_second_example(entry) for entry in created)

    def _note_entries(self, calls: Sequence[Call]) -> set[Entry]:
        """Remember which names the calls create and which they take away. Return those that they create."""
        created = set()
        for call in calls:
            if path := _get_created_path(call):
                entry = self._split(path)
                if entry not in self._created:
                    if len(self._created) >= MAX_NAMES:
                        continue
                    self._spellings[self._generalize_entry(entry)] += 1
                self._created[entry] += 1
                created.add(entry)
            elif call.call in ("rename", "unlink") and (entry := self._split(call.path)) in self._created:
                self._gone.add(entry)
        return created

    def _learn_families(self) -> None:
        by_folder: dict[str, list[str]] = {entry.folder: [] for entry in self._created}
        for entry in filter(self._is_candidate, self._created):
            by_folder[entry.folder].append(entry.name)
        for folder, names in by_folder.items():
            if found := tuple(self._find_families(folder, names)):
                self.families += found
                self._globs = {}  # they were made without these families

    def _is_candidate(self, entry: Entry) -> bool:
        """Return whether a name may belong to a new family. A random name is never created twice."""
        return self._created[entry] == 1 and self._blank(entry.name) == entry.name

    def _needs_second_example(self, entry: Entry) -> bool:
        # Temporary files do not stay.
        if entry not in self._gone:
            return False
        # Its spelling already makes it one glob with another name.
        if self._spellings[self._generalize_entry(entry)] != 1:
            return False
        return self._is_candidate(entry) and _may_be_random(entry.name)

    def _generalize_entry(self, entry: Entry) -> Entry:
        return Entry(entry.folder, generalize_path(entry.name, self._run_id))

    def _split(self, path: str) -> Entry:
        folder, name = os.path.split(path.rstrip("/"))
        return Entry(self.generalize(folder), name.replace(self._run_id, WILDCARD))

    def _find_families(self, folder: str, names: list[str]) -> Iterator[Family]:
        """Yield the families among names that were created once. Those that their spelling makes one glob need none."""
        globs = {generalize_path(name, self._run_id) for name in names}
        if len(globs) < 2:
            return
        affixes = _split_affixes(names)
        groups = _group_by_branch(names, affixes.middles)
        if not groups:
            are_gone = all(Entry(folder, name) in self._gone for name in names)
            if _look_random(affixes.middles, are_gone, are_many=len(globs) >= MIN_KEPT_NAMES):
                yield _make_family(affixes)
                return
            # They are not one family, but some of them may be.
            groups = _group_by_shape(names)
        if len(groups) > 1:
            for group in groups:
                yield from self._find_families(folder, group)


def _get_created_path(call: Call) -> str:
    """Return the path that a call creates, or ""."""
    if call.call == "link":
        return call.to
    return call.path if call.call in ("create", "mkdir", "symlink") else ""


def _split_affixes(names: list[str]) -> Affixes:
    prefix = os.path.commonprefix(names)  # noqa: RUF071
    suffix = os.path.commonprefix([name[len(prefix) :][::-1] for name in names])[::-1]  # noqa: RUF071
    return Affixes(prefix, [name[len(prefix) : len(name) - len(suffix)] for name in names], suffix)


def _group_by_branch(names: Sequence[str], middles: Sequence[str]) -> list[list[str]]:
    """Return the kinds of names, if they first differ in only a few ways, from the front or the back. Otherwise return [].

    Random characters differ in many ways. `a-Xk3f`, `a-p0Qz`, `b-77Lm` and `b-Rw2c` first differ in two, so they are of two kinds.
    """
    for side in (slice(1), slice(-1, None)):
        groups = defaultdict(list)
        for name, middle in zip(names, middles, strict=True):
            groups[middle[side]].append(name)
        if len(groups) < MIN_BRANCHES and 2 * len(groups) <= len(names):
            return list(groups.values())
    return []


def _look_random(middles: Sequence[str], are_gone: bool, are_many: bool) -> bool:
    """Return whether the parts in which names differ seem to be drawn at random. `are_gone`: all names were renamed or removed."""
    lengths = {len(middle) for middle in middles}
    # A random character at each end may have gone to the prefix or the suffix by chance.
    if min(lengths) < MIN_RANDOM_CHARS - 2:
        return False
    are_uniform = len(lengths) == 1 and all(re.fullmatch(r"[\w-]*", middle) for middle in middles)
    # Many names need one sign of being temporary, and a few names need both.
    if are_many:
        return are_gone or are_uniform
    return are_gone and are_uniform


def _make_family(affixes: Affixes) -> Family:
    prefix, middles, suffix = affixes
    shortest = min(map(len, middles))
    longest = max(map(len, middles))
    if len(middles) >= MIN_KEPT_NAMES:
        return Family(prefix, shortest, longest, suffix)
    # A few examples may agree in a random character by chance. So a letter or digit that begins the suffix counts as random, as does a
    # single one that ends the prefix, and as much more of the prefix as MIN_RANDOM_CHARS needs.
    from_suffix = 1 if suffix[:1].isalnum() else 0
    from_prefix = 1 if re.search(r"(?<![A-Za-z0-9])[A-Za-z0-9]$", prefix) else 0
    missing = MIN_RANDOM_CHARS - shortest - from_suffix
    from_prefix = max(from_prefix, min(len(prefix), missing))
    added = from_prefix + from_suffix
    return Family(prefix[: len(prefix) - from_prefix], shortest + added, longest + added, suffix[from_suffix:])


def _group_by_shape(names: Iterable[str]) -> list[list[str]]:
    """Group names by their length and the places of their dots."""
    groups = defaultdict(list)
    for name in names:
        groups[re.sub(r"[^.]", "x", name)].append(name)
    return list(groups.values())


def _may_be_random(name: str) -> bool:
    return any(len(word) >= MIN_RANDOM_CHARS and not word.isdigit() for word in re.findall(r"\w+", name))


@lru_cache(maxsize=4096)
def generalize_path(path: str, run_id: str) -> str:
    """Return the glob for a path that is relative to the data folder; "" stays ""."""
    if not path:
        return ""
    text = _UUID.sub(WILDCARD, path.removeprefix("./").replace(run_id, WILDCARD))
    text = _HEX_SUFFIX.sub(rf"\1.{WILDCARD}", _HASH_FOLDER.sub(WILDCARD, text))
    text = _WORD.sub(_generalize_word, _TEMPORARY.sub(rf"\1{WILDCARD}", text))
    return "./" + glob.escape(re.sub(f"{WILDCARD}([-_]?{WILDCARD})+", WILDCARD, text)).replace(WILDCARD, "*")


def belongs_to_glob(path: str, run_id: str, learned: str) -> bool:
    """Return whether a path that a learned glob matches is one of the files that it stands for. `*` also matches `1_fsm`, which is not.

    A stored glob may have a name where `generalize_path` has a wildcard.
    """
    own = generalize_path(path, run_id)
    return own == learned or bool(re.search(translate_glob(own), learned.removeprefix("./")))


def _generalize_word(match: re.Match[str]) -> str:
    dot = "." if match[0].startswith(".") else ""
    word = match[0].removeprefix(".")
    if _VERSIONED_SUFFIX.fullmatch(match[0]):
        return match[0]
    if word.isalpha():
        is_random = len(word) >= MIN_RANDOM_CHARS and not (word.isupper() or _CAMEL_CASE.fullmatch(word))
        return dot + WILDCARD if is_random else match[0]
    numbered = None if _HEX.fullmatch(word) else _NUMBERED.fullmatch(word)
    return dot + (numbered[1] if numbered else "") + WILDCARD
