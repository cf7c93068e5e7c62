"""Assertions of the Antithesis SDKs, from the file that a node writes to the verdict. test_inside_runs.py uses the real SDKs."""

import json
import os
from types import SimpleNamespace

import pytest

import splitbrain as sb
from splitbrain.checkers.assertions import Assertions
from splitbrain.harness.clusters.docker.nodes.created import make_tar
from splitbrain.harness.clusters.docker.nodes.sdk_output import AttachedOutput, find_output_path, identify_file, is_hidden
from splitbrain.harness.clusters.install.sdk_variable import direct_assertions
from splitbrain.harness.core.events.exits import MayExit
from splitbrain.harness.core.protocols.cluster import SdkOutput
from splitbrain.harness.core.util.sdk_output import CHUNK_BYTES, MAX_OPEN_FILES, VARIABLE, OutputFolder
from splitbrain.harness.run.watchers.assertion_reader import AssertionReader
from splitbrain.harness.store.assertions import ASSERTIONS_FILE, list_satisfied_assertions, list_unexercised_assertions, read_assertions
from splitbrain.harness.store.crashes import SweepLog
from splitbrain.harness.store.events import EventLog
from splitbrain.harness.sweeps.runs import explain_failed_assertions
from tests.harness.clusters.docker.made_up_files import answer_stat
from tests.harness.failed_sweep import decide_verdict

VERSION = b'{"antithesis_sdk": {"protocol_version": "1.1.0"}}\n'


def line(message, condition=False, assert_type="always", **fields):
    location = {"file": "src/log.rs", "function": "commit", "class": "", "begin_line": 12, "begin_column": 1}
    record = {"hit": True, "must_hit": True, "assert_type": assert_type, "message": message, "condition": condition, "location": location}
    return json.dumps({"antithesis_assert": record | fields}).encode() + b"\n"


class Node:
    """A node's folder, and the harness's reader of it."""

    def __init__(self, run):
        self.run, self.folder, self.is_earlier = run, OutputFolder(str(run / "sdk")), False
        self.events = EventLog(run / "events.jsonl")
        self.reader = AssertionReader(self, self.events, run / ASSERTIONS_FILE)
        self.folder.prepare_start()

    async def read_sdk_output(self):
        return [SdkOutput(("n1",), piece, self.is_earlier) for piece in self.folder.read()]

    def open(self, mode):
        return open(self.folder.path, mode, buffering=0)

    def write(self, data, mode="ab"):
        with self.open(mode) as file:
            file.write(data)

    async def judge(self):
        self.reader.stop.set()
        await self.reader.watch()
        self.reader.finish()
        self.warnings = [event["says"] for event in self.events.log.for_users() if event["event"] == "untested"]
        return Assertions().check(sb.History([]), sb.CheckContext(events=self.events.log.for_users(), assertions=read_assertions(self.run)))


@pytest.fixture
def node(tmp_path):
    made = Node(tmp_path)
    yield made
    made.events.close()


async def test_a_run_without_an_sdk_stores_and_says_nothing(node):
    await node.judge()
    assert not (node.run / ASSERTIONS_FILE).exists() and not node.warnings
    assert list_satisfied_assertions(node.run) == list_unexercised_assertions(node.run) == []


async def test_a_failed_always_is_a_finding_with_its_source_and_details(node):
    node.write(VERSION + line("commit is in the log", True) + line("commit is in the log", details={"commit": 9, "rate": float("nan")}))
    verdict = await node.judge()
    (anomaly,) = verdict.anomalies
    assert verdict.valid is False and not node.warnings
    assert anomaly.message.startswith('always "commit is in the log" failed on n1 at ')
    assert anomaly.message.endswith('at src/log.rs:12 in commit; details: {"commit": 9, "rate": NaN}')


@pytest.mark.parametrize(
    ("record", "valid"),
    [
        (line("a", must_hit=False), False),
        (line("a", False, "reachability", must_hit=False), False),
        (line("a", True, "reachability", must_hit=False), False),
        (line("a", hit=False), True),
        (line("a", False, "reachability", must_hit=False, hit=False), True),
        (line("a", False, "sometimes"), True),
        (line("a", False, "reachability"), True),
    ],
)
async def test_only_a_broken_rule_is_a_finding(node, record, valid):
    node.write(record)
    assert (await node.judge()).valid is valid


async def test_what_never_held_is_not_exercised(node):
    node.write(line("met", False, "sometimes") + line("met", True, "sometimes") + line("unmet", False, "sometimes"))
    node.write(line("far", True, "reachability", hit=False) + line("idle", hit=False) + line("optional", hit=False, must_hit=False))
    verdict = await node.judge()
    assert verdict.valid is True
    assert verdict.facts["not_exercised"] == [
        'reachable "far" (src/log.rs:12), sometimes "unmet" (src/log.rs:12) never held',
        'always "idle" (src/log.rs:12) never ran',
    ]
    assert (list_satisfied_assertions(node.run), list_unexercised_assertions(node.run)) == (["met"], ["far", "unmet"])


async def test_a_restart_between_two_polls_loses_nothing(node):
    for start in range(3):
        node.write(VERSION + line(f"start {start}").rstrip(), "wb")  # killed before the end of the line
        node.folder.prepare_start()
    assert (await node.judge()).facts["failed"] == ["start 0", "start 1", "start 2"]
    assert not node.warnings and not os.listdir(node.run / "sdk")


async def test_a_second_process_does_not_empty_the_file_of_the_first(node):
    with node.open("wb") as first:
        await node.reader.poll()
        first.write(line("first"))
        node.write(line("other"), "wb")
        first.write(line("first again"))
    assert (await node.judge()).facts["failed"] == ["first", "first again", "other"]


async def test_processes_that_write_over_each_other_are_both_read(node):
    with node.open("wb") as first, node.open("wb") as second:
        first.write(VERSION + line("one"))
        await node.reader.poll()
        second.write(VERSION + line("two"))
    assert (await node.judge()).facts["failed"] == ["one", "two"]


async def test_a_program_that_opens_the_file_for_each_record_gets_few_files(node):
    for number in range(2 * MAX_OPEN_FILES):
        node.write(line(str(number)))
        await node.reader.poll()
    assert len((await node.judge()).facts["failed"]) == 2 * MAX_OPEN_FILES
    assert len(os.listdir(node.run / "sdk")) <= MAX_OPEN_FILES + 1


async def test_a_line_that_arrives_in_parts_is_one_record(node):
    with node.open("ab") as file:
        for part in (line("slow")[:40], line("slow")[40:]):
            file.write(part)
            await node.reader.poll()
    assert (await node.judge()).facts["failed"] == ["slow"] and not node.warnings


@pytest.mark.parametrize(
    ("noise", "why"),
    [
        (line("torn")[:70], "it is incomplete, or not JSON"),
        (b"\xff\xfe hello\n", "it is incomplete, or not JSON"),
        (b"[" * 100_000 + b"\n", "it is incomplete, or not JSON"),
        (b"[1]\n", "it is not a JSON object"),
        (b'{"antithesis_new": {}}\n', "its kind of record is unknown"),
        (line("new", assert_type="eventually"), "Invalid enum value 'eventually'"),
        (line("text", condition="false"), "Expected `bool`"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
async def test_what_is_not_understood_is_reported_and_hides_nothing(node, noise, why):
    node.write(noise + line("real"))
    assert (await node.judge()).facts["failed"] == ["real"]
    (warning,) = node.warnings
    assert warning.startswith("1 record in the output of an Antithesis SDK could not be used") and why in warning


async def test_other_records_and_harmless_variants_are_understood(node):
    odd = {"file": "a.js", "begin_line": "12"}
    node.write(
        b'{"my_event": {}}\n{"antithesis_setup": {}}\r\n\n\0\0\0' + line("a", location=odd).rstrip() + line("b \ud800", location=None)
    )
    assert (await node.judge()).facts["failed"] == ["a", "b ?"] and not node.warnings


async def test_huge_output_is_read_to_its_end_and_stored_small(node):
    node.write(line("again", True) * 5000 + line("often") * 100 + line("last", details={"dump": "x" * 2 * CHUNK_BYTES}))
    assert (await node.judge()).facts["failed"] == ["last", "often"]
    assert (node.run / ASSERTIONS_FILE).stat().st_size < 5000


async def test_a_pipe_or_link_in_place_of_the_file_is_not_followed(node):
    (node.run / "elsewhere").write_bytes(line("not the node's"))
    os.symlink(node.run / "elsewhere", node.folder.path)
    await node.reader.poll()
    os.mkfifo(node.folder.path)
    assert (await node.judge()).valid is True


async def test_a_failure_before_the_run_is_only_a_warning(node):
    node.write(line("old") + line("met before", True, "sometimes"))
    node.is_earlier = True
    verdict = await node.judge()
    assert verdict.valid is True and "failed before the run" in verdict.facts["warnings"][0]
    assert list_satisfied_assertions(node.run) == list_unexercised_assertions(node.run) == []


@pytest.mark.parametrize(("nodes", "for_good", "valid"), [(["n1"], True, True), (["n2"], True, False), (["n1"], False, False)])
async def test_only_damage_to_its_own_files_excuses_a_node(node, nodes, for_good, valid):
    node.events.emit(MayExit(token="1", nodes=nodes, for_good=for_good))
    node.write(line("checksums match"))
    assert (await node.judge()).valid is valid


async def test_a_damaged_record_leaves_the_verdict_open_but_a_cut_off_one_does_not(node):
    (node.run / ASSERTIONS_FILE).write_bytes(b'{"kind": "alw')
    assert (await node.judge()).valid is True
    (node.run / ASSERTIONS_FILE).write_bytes(b'{"kind": "alw\n')
    assert (await node.judge()).valid == "unknown"


async def test_a_failure_keeps_a_crash_sweep_from_being_valid(node):
    node.write(line("recovery keeps the log", True))
    await node.reader.poll()
    assert explain_failed_assertions(node.run) == []
    node.write(line("recovery keeps the log"))
    await node.judge()
    assert decide_verdict(SweepLog(blind=explain_failed_assertions(node.run)), [])[1][0].code == "failed-assertion"


def test_a_target_may_set_the_variable_itself():
    assert direct_assertions(sb.Service(["db"], {"A": "1"}), "/out").env == {VARIABLE: "/out", "A": "1"}
    assert direct_assertions(sb.Service(["db"], {VARIABLE: ""}), "/out").env == {VARIABLE: ""}


def test_the_file_of_an_attached_container_is_found():
    def inspect(name, path):
        mounts = [{"Type": "volume", "Source": "/volumes/shared", "Destination": "/app/out"}]
        config = {"Env": ["A=b=c", f"{VARIABLE}={path}"], "WorkingDir": "/app"}
        return {"Id": name, "Config": config, "Mounts": mounts, "HostConfig": {"Tmpfs": {"/run": ""}}}

    first, second = inspect("first", "out/a.json"), inspect("second", "")
    assert (find_output_path(first), find_output_path(second)) == ("/app/out/a.json", "")
    assert identify_file("/app/out/a.json", first) == identify_file("/app/out/a.json", second)
    assert identify_file("/app/outside.json", first) != identify_file("/app/outside.json", second)
    assert [is_hidden(path, first) for path in ("/run/a", "/dev/stdout", "/running/a")] == [True, True, False]


class AttachedNode(Node):
    """An attached container with this content in its file, and the Engine through which that is copied."""

    base_url, api_version, timeout = "", "", 1

    def __init__(self, run, content, labels=("db",)):
        super().__init__(run)
        self.content = content
        nodes = [SimpleNamespace(name=f"n{number}", label=label) for number, label in enumerate(labels, 1)]
        self.read_sdk_output = AttachedOutput(SimpleNamespace(api=self), nodes, self.events.emit).read

    def inspect_container(self, label):
        if label != "db":
            raise OSError("the Engine timed out")
        return {"Id": label, "Config": {"Env": [f"{VARIABLE}=/out"]}, "HostConfig": {}}

    def head(self, url, params, timeout):
        return answer_stat({"size": len(self.content), "mtime": hash(self.content)})

    def get_archive(self, container, path):
        return (part for part in [make_tar({"out": self.content}, 0o644)]), {"size": len(self.content)}

    async def judge_contents(self, contents):
        await self.reader.poll()
        for self.content in contents:
            await self.reader.poll()
        verdict = await self.judge()
        self.events.close()
        return verdict


@pytest.mark.parametrize(
    ("contents", "findings"),
    [
        ([line("old").rstrip()], []),
        ([line("old").rstrip(), VERSION], []),
        ([line("old").rstrip(), line("old").rstrip() + line("new")], ["new"]),
        ([line("one", True) + line("old"), line("two", True) + line("old")], []),
        ([VERSION + line("old"), VERSION + line("new")], ["new"]),
        ([VERSION + line("old"), VERSION + line("old") * 2], ["old"]),
        ([VERSION + line("old"), VERSION, VERSION + line("old")], ["old"]),
    ],
    ids=["unended", "unended and emptied", "continued", "read again", "overwritten", "appended again", "emptied and written again"],
)
async def test_a_failure_that_was_in_an_attached_file_stays_earlier_until_the_file_loses_it(tmp_path, contents, findings):
    verdict = await AttachedNode(tmp_path, contents[0]).judge_contents(contents[1:])
    assert [anomaly.kind for anomaly in verdict.anomalies] == findings and "old" in verdict.facts["failed"]


async def test_a_container_that_cannot_be_inspected_is_reported_and_hides_no_other(tmp_path):
    node = AttachedNode(tmp_path, VERSION, ["slow", "db"])
    assert (await node.judge_contents([VERSION + line("new")])).valid is False
    (warning,) = node.warnings
    assert warning.startswith("assertions of n1 could not be read") and "timed out" in warning


async def test_damage_excuses_no_failure_that_came_before_it(node):
    node.write(line("checksums match"))
    await node.reader.poll()
    node.events.emit(MayExit(token="1", nodes=["n1"], for_good=True))
    assert (await node.judge()).valid is False


def spread(record):
    return json.dumps(json.loads(record), indent=2).encode() + b"\n"


@pytest.mark.parametrize(
    "record",
    [
        *(line("is nan", details={"lag": 77}).replace(b"77", text) for text in (b"-nan", b"inf", b"[-inf, nan]", b'"a\n\tb"')),
        line("is nan").replace(b",", b",\r\n  "),
        spread(line("is nan")),
    ],
    ids=range(6),
)
@pytest.mark.parametrize("step", [7, 10_000])
async def test_a_failure_need_not_be_strict_json_on_one_line(node, record, step):
    content = record + spread(line("fine", True))
    with node.open("ab") as file:
        for at in range(0, len(content), step):
            file.write(content[at : at + step])
            await node.reader.poll()
    verdict = await node.judge()
    assert (verdict.valid, verdict.facts["failed"], verdict.facts["held"], node.warnings) == (False, ["is nan"], ["fine"], [])


@pytest.mark.parametrize(
    ("record", "valid"),
    [
        (line("torn")[:-20], "unknown"),
        (line("cache", details={"hit": False})[:-2], "unknown"),
        (line("text", condition="false"), "unknown"),
        (line('a "quote"').replace(b"\\", b""), "unknown"),
        (repr(json.loads(line("printed by Python"))).encode(), "unknown"),
        (line("unreachable", True, "reachability", must_hit=False)[:-20], "unknown"),
        (line("reachable", True, "reachability")[:-20], True),
        (line("declared", hit=False)[:-20], True),
        (line("held", True)[:-20], True),
        (line("goal", False, "sometimes")[:-20], True),
    ],
    ids=range(10),
)
async def test_an_unreadable_record_prevents_valid_if_it_may_be_a_failure(node, record, valid):
    node.write(record + b"\n" + line("fine", True))
    verdict = await node.judge()
    assert (verdict.valid, verdict.facts["held"], len(node.warnings)) == (valid, ["fine"], 1)
    assert bool(explain_failed_assertions(node.run)) == (valid == "unknown")


@pytest.mark.parametrize("later", [b"", VERSION])
async def test_a_file_that_stays_empty_is_reported(node, later):
    with node.open("wb") as file:
        await node.reader.poll()
        file.write(later)
    await node.judge()
    assert [VARIABLE in warning for warning in node.warnings] == ([] if later else [True])


async def test_a_file_that_a_container_names_but_never_creates_is_reported(tmp_path):
    node = AttachedNode(tmp_path, b"")
    node.head = lambda url, params, timeout: answer_stat({}, 404)
    await node.judge_contents([])
    (warning,) = node.warnings
    assert "n1" in warning and VARIABLE in warning
