"""Which file names a sweep takes for one, and how it tears the header or the trailer of a record."""

from types import SimpleNamespace

import pytest

from splitbrain.harness.store.crashes import Aim, Crash
from splitbrain.harness.sweeps.crashes import names as naming
from splitbrain.harness.sweeps.crashes.edges import Padder, Record, list_edge_tears, list_records
from splitbrain.harness.sweeps.crashes.names import Family, Names, belongs_to_glob, generalize_path
from tests.harness.sweeps.crashes.recorded_calls import RUN_ID, make_call, make_pattern, record


@pytest.mark.parametrize(
    ("path", "glob"),
    [
        ("", ""),
        ("./log", "./log"),
        ("DCBAABCD-ABCD-ABCD-ABCD-ABCDABCDABCD", "./*"),
        ("tmp.AbCdEfGhIj", "./tmp.*"),
        ("a.h5", "./a.h5"),
        ("a.log2", "./a.log*"),
        ("aBcDe", "./aBcDe"),
        ("aBcDeF", "./*"),
        ("segmentIO", "./segmentIO"),
        ("LOG7", "./LOG*"),
        ("Log7", "./Log*"),
        ("ABC7", "./*"),
        ("1-2_3.sst", "./*.sst"),
    ],
)
def test_the_varying_parts_of_a_name_become_a_wildcard(path, glob):
    assert generalize_path(path, RUN_ID) == glob


def test_the_id_of_the_run_is_a_wildcard_in_every_glob():
    assert Names("run").generalize("run-set/run.db") == "./*-set/*.db"
    assert belongs_to_glob("run.db", "run", "./*.db")
    assert Names("run", [("\0-", 3, 3, ".new")]).generalize("run-abc.new") == "./*.new"


@pytest.mark.parametrize(
    ("name", "matches"), [("a.xx.b", True), ("a.xxx.b", True), ("a.x.b", False), ("a.xxxx.b", False), ("c.xx.b", False), ("a.xx.c", False)]
)
def test_a_family_has_a_prefix_a_suffix_and_a_range_of_lengths(name, matches):
    assert Family("a.", 2, 3, ".b").matches(name) is matches


def use(*names, remove=True):
    return record(*(line for name in names for line in [f"create {name}", *[f"unlink {name}"] * remove]))


def list_families(calls):
    names = Names(RUN_ID)
    names.observe(calls)
    return list(names.families)


MANY = [f"new.{letter * 6}" for letter in "abcdefgh"]
UNEVEN = [*MANY[:7], "new.hhhhhhh"]


@pytest.mark.parametrize(
    ("calls", "families"),
    [
        (use(*MANY[:2]), [("new.", 6, 6, "")]),
        (use(*MANY[:1]), []),
        (use(*MANY[:2], *MANY[:2]), []),  # a random name is never created twice
        (use("new.000001", "new.999992"), []),  # their spelling makes them one glob
        (use("a/new.aaaaaa", "b/new.bbbbbb"), []),
        (use("1/new.aaaaaa", "2/new.bbbbbb"), [("new.", 6, 6, "")]),
        (use("new.aaaaaa", "new.b+bbbb"), []),
        # Many names need one sign of being temporary, and a few need both.
        (use(*MANY[:7], remove=False), []),
        (use(*MANY, remove=False), [("new.", 6, 6, "")]),
        (use(*UNEVEN), [("new.", 6, 7, "")]),
        (use(*UNEVEN, remove=False), []),
        (use(*MANY[:2], "new.hhhhhhh"), [("new.", 6, 6, "")]),
        # A few examples may agree in a random character by chance.
        (use("new.aaa", "new.bbb"), []),
        (use("new.xyaaaa", "new.xybbbb"), [("new.", 6, 6, "")]),
        (use("new.xaaaaaa", "new.xbbbbbb"), [("new.", 7, 7, "")]),
        (use("new.Xaaaaaa", "new.Xbbbbbb"), [("new.", 7, 7, "")]),
        (use("new.xyaaaaaa", "new.xybbbbbb", "other"), [("new.xy", 6, 6, "")]),
        (use("new.aaaaaax.t", "new.bbbbbbx.t"), [("new.", 7, 7, ".t")]),
        (use("new.yyaaaax.t", "new.yybbbbx.t"), [("new.y", 6, 6, ".t")]),
        (use("aaaa.t", "bbbb.t"), [("", 4, 4, ".t")]),
        (use(*(f"{name}x" for name in MANY)), [("new.", 6, 6, "x")]),
        # Names that first differ in only a few ways are of several kinds.
        (use("A.cccccc", "A.dddddd", "B.eeeeee", "B.ffffff"), [("A.", 6, 6, ""), ("B.", 6, 6, "")]),
        (use("cccccc.A", "dddddd.A", "eeeeee.B", "ffffff.B"), [("", 6, 6, ".A"), ("", 6, 6, ".B")]),
        (use(*("ABCDE"[number // 2] + letter * 5 for number, letter in enumerate("ghijklmnop".upper()))), [("", 6, 6, "")]),
    ],
)
def test_names_are_a_family_if_they_differ_at_random_and_seem_to_be_temporary(calls, families):
    assert list_families(calls) == families


@pytest.mark.parametrize("creation", ["mkdir {}/", "symlink {}", "link data {}"])
def test_folders_and_links_can_be_temporary_too(creation):
    lines = [line for name in MANY[:2] for line in (creation.format(name), f"rename {name} data")]
    assert list_families(record(*lines)) == [("new.", 6, 6, "")]


def test_a_new_family_is_added_to_the_known_ones_and_changes_the_globs():
    names = Names(RUN_ID, [("old.", 6, 6, "")])
    assert names.generalize(MANY[0]) == "./new.aaaaaa"
    for seen in (MANY[:2], MANY[2:4]):
        names.observe(use(*seen))
    assert (names.families, names.generalize(MANY[0])) == ((("old.", 6, 6, ""), ("new.", 6, 6, "")), "./new.*")


@pytest.mark.parametrize(
    ("calls", "needs_example"),
    [
        (use("new.abcdef"), True),
        (use("new.abcde"), False),
        (use("new.123456"), False),
        (use("new.abcdef", remove=False), False),
        (use("new.abcdef", "new.abcdef"), False),
        (record("unlink new.abcdef", "create new.abcdef"), False),
        (record("create new.abcdef", "write new.abcdef"), False),
    ],
)
def test_one_name_that_may_be_random_and_is_gone_needs_a_second_example(calls, needs_example):
    assert Names(RUN_ID).observe(calls) is needs_example


@pytest.mark.parametrize(("limit", "families"), [(1, 0), (2, 1)])
def test_only_so_many_names_are_remembered(monkeypatch, limit, families):
    monkeypatch.setattr(naming, "MAX_NAMES", limit)
    assert len(list_families(use(*MANY[:3], remove=False) + use(*MANY[:3])[1::2])) == families


def write(offset, size, time=0, path="log", **fields):
    return make_call(f"write {path}", time, offset=offset, size=size, **fields)


def test_the_record_of_an_operation_is_its_last_series_of_adjacent_writes_in_each_file():
    count, header, body, other = write(0, 4), write(100, 8), write(108, 50), write(0, 1, path="other")
    ignored = [write(-1, 9, path="pipe"), write(500, 0), make_call("fallocate log", offset=600, size=9)]
    records = list_records([body, count, *ignored, header, other])
    assert records == [Record(header, body), Record(other, other)]
    assert [each.end for each in records] == [158, 1]


def append(*operations, start=0, **fields):
    """Return the writes of operations that append pieces of these sizes, one operation at each time from 0."""
    calls = []
    for time, sizes in enumerate(operations):
        for size in sizes:
            calls.append(write(start, size, time, **fields))
            start += size
    return calls


def list_edges(calls, operations=3):
    return [tear.aim.edge for tear in list_edge_tears(calls, Names(RUN_ID), range(operations))]


ALL_EDGES = [1, 4, 8, 12, 16, -1, -4, -8]


@pytest.mark.parametrize(("mode", "place"), [("", {"after": make_pattern("write log")}), ("sync", {"before": make_pattern("write log")})])
def test_a_tear_keeps_the_start_of_a_record_or_loses_its_end(mode, place):
    family = Family("new.", 6, 6, "")
    tears = list_edge_tears(append([5000], [5000], [5001], mode=mode), Names(RUN_ID, [family]), range(3))
    assert list(tears) == [
        Crash(fault="torn", part="start:-1" if edge > 0 else "most:-1", aim=Aim(edge=edge, temporary=(family,)), midway=bool(mode), **place)
        for edge in ALL_EDGES
    ]


@pytest.mark.parametrize(
    ("calls", "operations", "edges"),
    [
        (append([5000], [5000], [5001]), 10, ALL_EDGES),
        (append([5000], [5000], [5001]), 11, []),  # less than a fifth of the operations append
        (append([100], [100], [101], start=3795), 3, []),  # the last record ends with its block
        (append([100], [100], [101], start=3796), 3, ALL_EDGES),
        (append([8, 5000], [8, 5000], [8, 5001]), 3, [1, 4, -1, -4, -8]),
        (append([5000, 4], [5000, 4], [5001, 4]), 3, [1, 4, 8, 12, 16, -1]),
    ],
)
def test_edges_are_torn_in_frequent_records_that_cross_a_block_and_only_within_one_write(calls, operations, edges):
    assert list_edges(calls, operations) == edges


def test_a_file_without_edges_does_not_hide_those_of_the_next():
    rare, small = append([5000], [5001], path="rare"), append([1], [1], [2], path="small")
    assert list_edges([*rare, *small, *append([5000], [5000], [5001])], 10) == ALL_EDGES


class PaddedStore:
    """A target, its session and its watch. Each operation appends a record to the next file, and the node is held at `aim`."""

    def __init__(self, files=("log",), aim=None, error=0, deletes=()):
        self.ends, self.aim, self.error, self.deletes = dict.fromkeys(files, 100), aim, error, deletes
        self.paddings, self.kinds, self.halted, self.run_id, self.names = [], [], False, RUN_ID, Names(RUN_ID)

    def count_spare_bytes(self):
        return 4095

    async def pad_next_write(self, access, count):
        assert access == "access"
        self.paddings.append(count)

    async def load(self, ops):
        assert ops == 1
        number, padding = len(self.kinds), self.paddings[-1]
        path = list(self.ends)[number % len(self.ends)]
        self.kinds.append("delete" if number in self.deletes else "insert")
        size = 7 if number in self.deletes else 30 + padding + self.error * bool(padding)
        self.calls = [write(self.ends[path], size, path=path), write(0, 9, path="index")]
        end = self.ends[path] + size
        if self.aim:
            boundary = self.ends[path] + self.aim.edge if self.aim.edge > 0 else end + self.aim.edge
            self.halted = boundary % 4096 == 0
        self.ends[path] = end

    async def list_calls(self, node, since_ns):
        assert node == "n1" and since_ns > 0
        return self.calls

    @property
    def padder(self):
        return Padder(self, self, self, "access", "n1")


@pytest.mark.parametrize(("error", "steerable"), [(8, {"./log"}), (-8, {"./log"}), (9, set())])
async def test_a_record_can_be_steered_if_it_grows_within_eight_bytes_of_its_value(error, steerable):
    store = PaddedStore(error=error)
    assert (await store.padder.list_steerable(), store.paddings) == (steerable, [0, 2048] * 12)


async def test_a_target_that_cannot_pad_is_not_steered_and_not_too_narrow():
    padder = Padder(None, None, SimpleNamespace(), None, "n1")
    assert (await padder.list_steerable(), padder.is_too_narrow) == (set(), False)


@pytest.mark.parametrize(
    ("files", "edge", "deletes", "operations"),
    [
        (["1.log"], 4, (), 3),  # one to measure, one to move the end, and the record itself
        (["1.log"], -4, (), 2),
        (["1.log"], -4, (1,), 3),
        (["1.log", "2.log"], -4, (), 4),  # the order of the shards is known after one round
    ],
)
async def test_the_load_places_a_block_boundary_at_the_edge_of_a_record(files, edge, deletes, operations):
    store = PaddedStore(files, Aim(edge=edge), deletes=deletes)
    await store.padder.load_until_edge(Crash(after=make_pattern("write *.log"), aim=store.aim, max_ops=9))
    assert (store.halted, len(store.paddings)) == (True, operations)


async def test_the_load_to_an_edge_gives_up_after_the_operations_of_its_crash():
    store = PaddedStore()
    await store.padder.load_until_edge(Crash(after=make_pattern("write log"), aim=Aim(edge=4), max_ops=9))
    assert len(store.paddings) == 9
