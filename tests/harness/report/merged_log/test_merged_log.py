"""merged.log and the log in report.html, on scripted runs. test_log_in_browser.py drives the page in a browser."""

import base64
import json
import os
import re
import zlib

import pytest

from splitbrain.harness.check.checking import check_case
from splitbrain.harness.check.jobs.case import CheckRequest, read_case
from splitbrain.harness.core.secrets.masking import clear_secrets, register_secrets
from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.report.merged_log import merging
from splitbrain.harness.report.merged_log.entries import MAX_TEXT_CHARS, NO_TIME
from splitbrain.harness.report.merged_log.node_lines import MAX_LINE_BYTES, RunClock, read_node_entries
from splitbrain.harness.report.page import log as page_log
from splitbrain.harness.report.text import write_report
from testkit.harness.stored_runs import HOSTILE_TEXT
from tests.harness.scripted_runs import RunBuilder, S, build_lossy_set, keyed, run_cli

DAY = 86_400


def store(script, tmp_path, **logs):
    folder = script.write(tmp_path / "run")
    for node in script.nodes:
        (folder / "logs" / node).mkdir(parents=True)
        (folder / "logs" / node / "service.log").write_text(logs.get(node, ""))
    return folder


def check(folder):
    case = read_case(folder, CheckRequest())
    return case, check_case(case, CheckRequest())


def merge(folder):
    """Write what a run writes at its end. Return the lines of merged.log as (seconds, source, text)."""
    write_report(*check(folder))
    return parse((folder / "merged.log").read_text())


def parse(text):
    return [(round(float(seconds), 1), source, rest) for seconds, source, rest in (line.split(None, 2) for line in text.splitlines())]


def select(lines, source):
    return [(seconds, text) for seconds, of_line, text in lines if of_line == source]


def unpack(blocks):
    return b"".join(zlib.decompress(base64.b64decode(block)) for block in blocks).decode()


def edit_ops(folder, f, outcome="ok", **value):
    """Change the completions of a nemesis's function."""
    path = folder / "history.jsonl"
    ops = [json.loads(line) for line in path.read_text().splitlines()]
    for op in ops[1:]:
        if (op["f"], op["type"]) == (f, "ok"):
            op.update(type=outcome, value=op["value"] | value)
    path.write_text("".join(json.dumps(op) + "\n" for op in ops))


def read_node(tmp_path, content, origin=0, duration_s=60):
    (tmp_path / "service.log").write_bytes(content)
    return list(read_node_entries(tmp_path / "service.log", "n1", RunClock(origin, duration_s * S)))


def test_nodes_faults_restarts_and_primaries_are_in_one_order(tmp_path):
    script = build_lossy_set(kept=20).fault("kill", "n1", 12, 18).primaries((1, ["n1"]), (15, ["n2"]))
    script.event(30, "unexpected-exit", node="n3", code=1, says="n3 exited")
    script.cluster = {"labels": {"n1": "pg1", "n2": "pg2", "n3": "pg3"}}
    folder = store(script, tmp_path, n1="00:00:11.000 before\n00:00:19.000 after\n", n2="00:00:14.000 n1 is gone\n")
    edit_ops(folder, "heal", evidence={"exercised": True, "nodes": {"n1": {"started": True, "in_place": True}}})
    lines = merge(folder)
    assert [(seconds, source) for seconds, source, _ in lines if 10 < seconds < 40] == [
        (11, "pg1:1"), (12, "[fault]"), (12, "[fault]"), (12, "[primary]"), (14, "pg2:1"), (15, "[primary]"),
        (18, "[heal]"), (18, "[heal]"), (18, "[restart]"), (19, "pg1:2"), (30, "[exit]"), (30, "[finding]"),
    ]  # fmt: skip
    assert all("pg1" in text for _, text in select(lines, "[fault]"))
    assert select(lines, "pg2:1") == [(14, "n1 is gone")]


@pytest.mark.parametrize(("f", "claim"), [("kill", "in effect"), ("heal", "lifted")])
@pytest.mark.parametrize("outcome", ["ok", "fail"])
def test_only_what_was_verified_is_stated(tmp_path, f, claim, outcome):
    folder = store(build_lossy_set(kept=20).fault("kill", "n1", 12, 18), tmp_path)
    edit_ops(folder, f, outcome, evidence={"nodes": {"n1": {"started": False, "in_place": True}}})
    lines = merge(folder)
    assert any(text.startswith(claim) for *_, text in lines) == (outcome == "ok")
    assert not select(lines, "[restart]")


def test_an_episode_says_what_it_did(tmp_path):
    folder = store(build_lossy_set(kept=20).fault("pause", "n2", 10, 14).fault("kill", "n1", 12, 18), tmp_path)
    for kind in ("pause", "kill"):
        edit_ops(folder, kind, episode="handover")
    ((seconds, text),) = select(merge(folder), "[episode]")
    assert seconds == 10 and re.search("handover.*n2 paused.*n1 killed", text)


def test_a_lost_write_is_placed_at_its_acknowledgement_with_its_operations_and_faults(tmp_path):
    lines = merge(store(build_lossy_set(kept=19).fault("pause", "n1", 4, 5).fault("kill", "n2", 21, 25), tmp_path))
    cited = [(seconds, source) for seconds, source, text in lines if text.endswith("(finding 1)")]
    assert cited[:6] == [(21, "[fault]"), (22, "[op]"), (22, "[op]"), (22, "[finding]"), (46, "[op]"), (46, "[op]")]


def test_a_stale_read_is_placed_at_the_read(tmp_path):
    script = RunBuilder("register").op(3, 0, "write", keyed(1)).op(5, 0, "write", keyed(2)).op(30, 1, "read", keyed(None), keyed(1))
    assert {seconds for seconds, _ in select(merge(store(script, tmp_path)), "[finding]")} == {30}


def test_findings_without_operations_have_their_places(tmp_path):
    script = build_lossy_set().event(44, "not-recovered", node="n2", waited_s=3, says="down")
    case, results = check(store(script, tmp_path, n1="00:00:07.000 a\n00:00:08.000 panic\n00:00:08.000 dump\n"))
    cited = {"node": "n1", "file": "service.log", "time": 9 * S}
    results.anomalies = [
        Anomaly("unexpected-exit", "", witness=cited | {"line": 2}),
        Anomaly("unexpected-exit", "", witness=cited | {"line": 99}),
        Anomaly("not-recovered", "", witness={"node": "n2"}),
        Anomaly("mine", "", ops=[10**9]),
    ]
    places = merging.MergedLog(case, results).places.values()
    assert [(time // S, source) for time, source in places] == [(8, "n1:2"), (9, ""), (44, ""), (NO_TIME // S, "")]


@pytest.mark.parametrize(
    ("start_s", "duration_s", "stamps", "seconds"),
    [
        (DAY - 5, 60, ["23:59:50", "23:59:59", "00:00:01"], [-5, 4, 6]),
        (DAY + 1, 60, ["23:50:01", "00:00:02"], [-600, 1]),
        (0, 20 * 3600, ["19:00:00"], [19 * 3600]),
        (0, 3 * DAY, ["00:00:01", "12:00:00", "00:00:01", "12:00:00", "00:00:01"], [1, DAY / 2, DAY + 1, 1.5 * DAY, 2 * DAY + 1]),
    ],
)
def test_times_of_day_become_seconds_across_midnight(tmp_path, start_s, duration_s, stamps, seconds):
    entries = read_node(tmp_path, "".join(f"{stamp}.000 x\n" for stamp in stamps).encode(), start_s * S, duration_s)
    assert [entry.time // S for entry in entries] == seconds


def test_lines_keep_their_order_whatever_their_stamps_are(tmp_path):
    entries = read_node(tmp_path, b"00:00:09.000 a\n99:00:00.000 b\n00:00:05.000 c\n00:00:06.000 d\n00:00:10.000 e")
    expected = [(9, "n1:1"), (9, "n1:2"), (9, "[note]"), (9, "n1:3"), (9, "n1:4"), (10, "n1:5")]
    assert [(entry.time // S, entry.source) for entry in entries] == expected


def test_a_simulated_run_gets_no_invented_times(tmp_path):
    assert [entry.time for entry in read_node(tmp_path, b"00:00:00.000 a\n", origin=None)] == [NO_TIME]


def test_any_bytes_become_one_short_printable_line(tmp_path):
    huge = [b"x" * length for length in (MAX_LINE_BYTES - 1, MAX_LINE_BYTES, 3_000_000)]
    lines = [bytes(range(256)).replace(b"\n", b""), "a\u2028b\u202e##[error]".encode(), *huge, b"\x1b[31mred\x1b[0m \xc3\xa9\r"]
    entries = read_node(tmp_path, b"\n".join(lines))
    assert all(text.isprintable() and len(text) < MAX_TEXT_CHARS + 100 and "##[" not in text for *_, text in entries)
    assert entries[-1][1:] == ("n1:6", "red é")


def test_secrets_are_masked_also_where_a_line_is_cut_or_coloured(tmp_path):
    lines = ["redis://me:hunter2@db", "x" * (MAX_TEXT_CHARS - 16) + " redis://me:hunter2@db", "hunt\x1b[1mer-Secret9"]
    register_secrets(["hunter-Secret9"])
    try:
        entries = read_node(tmp_path, "\n".join(lines).encode())
    finally:
        clear_secrets()
    assert len(entries) == 3 and not any("hun" in entry.text for entry in entries)


def test_links_and_pipes_are_neither_read_nor_written_through(tmp_path):
    folder = build_lossy_set().write(tmp_path / "run")
    private = tmp_path / "service.log"
    private.write_text("00:00:01.000 private\n")
    for node in ("n1", "n3"):
        (folder / "logs" / node).mkdir(parents=True)
    (folder / "logs" / "n1" / "service.log").symlink_to(private)
    (folder / "logs" / "n2").symlink_to(tmp_path)
    os.mkfifo(folder / "logs" / "n3" / "service.log")
    (folder / "merged.log").symlink_to(private)
    lines = merge(folder)
    assert "private" not in str(lines) and "n1, n2, n3" in select(lines, "[note]")[0][1]
    assert private.read_text() == "00:00:01.000 private\n"


def test_no_name_of_a_node_passes_for_another_source(tmp_path):
    script = build_lossy_set(kept=20)
    script.cluster = {"labels": {"n1": "[fault] a", "n2": "[fault]_a", "n3": "x\n1 [fault]"}}
    lines = merge(store(script, tmp_path, **dict.fromkeys(script.nodes, "00:00:01.000 hello\n")))
    assert len({source for _, source, text in lines if text == "hello"}) == 3 and not select(lines, "[fault]")


def test_a_damaged_event_and_one_of_an_unknown_kind_are_listed(tmp_path):
    folder = store(build_lossy_set(), tmp_path, n1="00:00:01.000 hello\n")
    _, results = check(folder)  # first, since unread events would void the finding
    with (folder / "events.jsonl").open("a") as file:
        file.write('{"time": 0, "eve\n{"time": 0, "event": "novel", "node": "n1", "says": "it hums"}\n')
    (entries,) = merging.MergedLog(read_case(folder, CheckRequest()), results).iter_blocks()
    assert {"n1:1", "[finding]"} <= {entry.source for entry in entries}
    texts = [entry.text for entry in entries]
    assert "novel, n1: it hums" in texts and any(text.startswith("damaged: ") for text in texts)


def test_a_failure_to_list_the_events_leaves_the_nodes_lines_and_a_note(tmp_path, monkeypatch):
    case, results = check(store(build_lossy_set(), tmp_path, n1="00:00:01.000 hello\n"))
    monkeypatch.setattr(merging, "list_run_entries", lambda *_: 1 / 0)
    (entries,) = merging.MergedLog(case, results).iter_blocks()
    assert {"n1:1", "[note]", "[finding]"} <= {entry.source for entry in entries}


@pytest.mark.slow
def test_a_large_log_is_written_with_the_page_which_has_the_same_lines_as_data(tmp_path, capsys, monkeypatch):
    monkeypatch.setattr("splitbrain.harness.cli.commands.open_command._open_in_browser", lambda page: None)
    monkeypatch.setattr(merging, "MAX_QUICK_BYTES", 10)
    folder = store(build_lossy_set(), tmp_path, n1=f"00:00:01.000 </script>{HOSTILE_TEXT} redis://me:hunter2@db\n")
    write_report(*check(folder))
    assert not (folder / "merged.log").exists()
    (folder / "merged.log").write_text("forged")
    assert run_cli(capsys, "open", folder)[::2] == (0, "")
    page = (folder / "report.html").read_text()
    text = unpack(re.findall(r'class="log-block">(.*?)</script>', page))
    assert text == (folder / "merged.log").read_text()
    assert "<img src=x" in text and "<img src=x" not in page and "hunter2" not in text
    numbers = re.findall(r'data-log-finding="(\d+)"', page)
    assert numbers and all(f"(finding {number})" in text for number in numbers)


@pytest.mark.parametrize("limit", ["MAX_TEXT_BYTES", "MAX_PACKED_BYTES"])
def test_a_page_that_cannot_hold_the_log_keeps_the_lines_near_the_finding_and_counts_the_others(tmp_path, monkeypatch, limit):
    monkeypatch.setattr(merging, "BLOCK_LINES", 20)
    monkeypatch.setattr(page_log, limit, 3000)
    written = "".join(f"00:00:{tenth / 10:06.3f} line\n" for tenth in range(500))
    folder = store(build_lossy_set(kept=19).fault("pause", "n1", 3, 4), tmp_path, n1=written)
    packed = page_log.pack_log(merging.MergedLog(*check(folder)), [1])
    lines = parse(unpack(packed.blocks))
    kept = [seconds for seconds, _, text in lines if text == "line"]
    assert 4 < kept[0] < 22 < kept[-1] and len(kept) + packed.left_out == 500
    assert sum(int(re.search(r"\d+", text)[0]) for _, text in select(lines, "[note]")) == packed.left_out
    assert len(select(lines, "[fault]")) == 2
