"""The message network for Maelstrom nodes: parsing, the built-in services, link behaviour and the message diagram."""

import json
from random import Random

import pytest

from splitbrain.harness.core.message import BadLine, parse_head, parse_message
from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.maelstrom.links import LinkQuality, MessageLinks
from splitbrain.harness.maelstrom.services import RETAINED_STATES, LastWriteWinsKv, LinearizableKv, SequentialKv, TimestampOracle
from splitbrain.harness.report.message_diagram import draw_anomaly_messages
from splitbrain.harness.store.messages import MESSAGES_FILE, MessageJournal


def read(key):
    return {"type": "read", "key": key}


def write(key, value):
    return {"type": "write", "key": key, "value": value}


def cas(key, old, new, **more):
    return {"type": "cas", "key": key, "from": old, "to": new, **more}


def test_valid_line_is_parsed_and_invalid_lines_are_described():
    message = parse_message(b'{"src": "n1", "dest": "n2", "body": {"type": "x", "msg_id": 3}}')
    assert (message.src, message.dest, parse_head(bytes(message.body)).msg_id) == ("n1", "n2", 3)
    assert parse_head(b"[1]").type == ""  # nodes may send each other anything
    for line, says in [
        (b"starting up", "not a JSON object: 'starting up'"),
        (b'{"src": 1}', "not a valid message"),
        (b"", "not a JSON object"),
        (b"\xff", "not a JSON object"),
    ]:
        with pytest.raises(BadLine, match=says):
            parse_message(line)


def test_lin_kv_answers_as_documented():
    store = LinearizableKv()
    assert store.answer("n1", read("x"))["code"] == store.answer("n1", cas("x", 1, 2))["code"] == 20
    assert store.answer("n1", cas("x", 1, 2, create_if_not_exists=True)) == {"type": "cas_ok"}
    assert store.answer("n2", read("x")) == {"type": "read_ok", "value": 2}
    assert store.answer("n2", cas("x", 1, 3))["code"] == store.answer("n2", cas("x", 2.0, 3))["code"] == 22
    assert store.answer("n2", {"type": "delete", "key": "x"})["code"] == 10
    store.answer("n1", write([1, {"a": 2}], None))
    assert store.answer("n1", read([1, {"a": 2}])) == {"type": "read_ok", "value": None}


def test_seq_kv_serves_stale_but_monotonic_reads():
    stale = 0
    for seed in range(20):
        store, seen = SequentialKv(Random(seed), lambda: 0.0), 0
        for value in range(1, 60):
            assert store.answer("n1", write("x", value))["type"] == "write_ok"
            assert store.answer("n1", read("x"))["value"] == value  # its own write
            other = store.answer("n2", read("x")).get("value", 0)
            assert max(seen, value - RETAINED_STATES) <= other <= value
            stale, seen = stale + (other < value), other
        assert len(next(iter(store.versions.values()))) <= RETAINED_STATES + 1
    assert stale > 100


@pytest.mark.parametrize("seed", range(20))
def test_seq_kv_gets_fresher_by_requests_and_not_by_waiting(seed):
    now = 0.0
    store = SequentialKv(Random(seed), lambda: now)
    for value in range(10):
        store.answer("n1", write("x", value))
    now = 600.0
    assert store.answer("n1", read("x"))["value"] == 9
    assert store.answer("n2", read("x")).get("value") != 9  # a single late read
    assert [store.answer("n2", read("x")).get("value") for _ in range(15)][-1] == 9  # polling
    store.answer("n3", write("barrier", 1))
    now = 1200.0
    assert store.answer("n3", read("x"))["value"] == 9  # a write first


def test_seq_kv_stays_stale_through_one_late_read_of_each_key_and_then_catches_up():
    for seed in range(50):
        times = [0.0]
        store = SequentialKv(Random(seed), lambda times=times: times[-1])
        for key, value in (("a", 1), ("b", 1), ("c", 1), ("c", 2)):
            store.answer("n1", write(key, value))
        times.append(5.0)
        assert [store.answer("n2", read(key)).get("value") for key in "abc"][-1] != 2
        assert [store.answer("n2", read("c")).get("value") for _ in range(30)][-1] == 2


def test_seq_kv_applies_changes_to_the_newest_state():
    for seed in range(50):
        store = SequentialKv(Random(seed), lambda: 0.0)
        store.answer("n1", write("x", 0))
        done = [store.answer(f"n{i}", cas("x", 0, i + 1))["type"] for i in range(8)]
        assert done.count("cas_ok") == 1


def test_lww_kv_loses_writes_and_agrees_in_the_end():
    now = 0.0
    store = LastWriteWinsKv(Random(3), lambda: now)
    for value in range(50):
        store.answer("n1", write("x", value))
    assert len({store.answer("n1", read("x")).get("value") for _ in range(20)}) > 1
    assert len({*[store.answer("n1", read("x")).get("value") for _ in range(150)][100:]}) == 1


def test_lww_kv_gets_no_fresher_by_waiting():
    missed = 0
    for seed in range(20):
        now = [0.0]
        store = LastWriteWinsKv(Random(seed), lambda now=now: now[0])
        store.answer("n1", write("x", 1))
        now[0] = 600.0
        missed += store.answer("n1", read("x"))["type"] == "error"
    assert missed >= 10


def test_lin_tso_counts():
    clock = TimestampOracle()
    assert [clock.answer("n1", {"type": "ts"})["ts"] for _ in range(3)] == [0, 1, 2]
    assert clock.answer("n1", read("x"))["code"] == 10


@pytest.mark.parametrize(("distribution", "most"), [("constant", 50), ("uniform", 100), ("exponential", 1000)])
def test_seed_determines_delay_and_loss(distribution, most):
    def fates(seed):
        links = MessageLinks(LinkQuality(50, distribution, 0.25, seed))
        drawn = []
        for n in range(400):
            if n % 7 == 0:
                links.sample_delivery(("n1", "n2"), 0, 0.0, counted=False)  # a probe
            drawn.append(links.sample_delivery(("n1", "n2"), 100, 0.0))
        return drawn

    assert fates(1) == fates(1) != fates(2)
    times, lost = [at * 1e3 for at, _ in fates(1)], sum(gone for _, gone in fates(1))
    assert 40 <= sum(times) / 400 <= 60 and max(times) <= most and 70 <= lost <= 130


def test_degraded_links_delay_and_blocked_links_count_drops():
    links = MessageLinks(LinkQuality())
    assert links.sample_delivery(("n1", "n2"), 100, 5.0) == (5.0, False)
    links.bad = {("n1", "n2"): {"delay_ms": 100.0, "rate_kbit": 8.0}}
    assert [round(links.sample_delivery(("n1", "n2"), 1000, 0.0)[0], 3) for _ in range(2)] == [1.1, 2.1]
    assert links.worsened["n1", "n2"] == 2000 and links.sample_delivery(("n2", "n1"), 1000, 0.0)[0] == 0.0
    links.bad = {("n1", "n2"): {"loss": 0.5}}
    assert 60 <= sum(links.sample_delivery(("n1", "n2"), 1, 0.0)[1] for _ in range(200)) <= 140
    links.set_cut([("n1", "n2")])
    assert not links.arrives(("n1", "n2")) and links.arrives(("n2", "n1")) and links.dropped == {("n1", "n2"): 1}


def test_diagram_shows_related_and_lost_messages(tmp_path):
    ops = [
        ("invoke", 0, 100, "add", 7, "n1"),
        ("ok", 0, 200, "add", 7, "n1"),
        ("invoke", 1, 900, "read", None, "n2"),
        ("ok", 1, 950, "read", [], "n2"),
    ]
    lines = [{"splitbrain": 1, "run": "x"}]
    for index, (type_, process, ms, f, value, node) in enumerate(ops):
        lines.append({"index": index, "time": ms * 10**6, "process": process, "type": type_, "f": f, "value": value, "node": node})
    (tmp_path / "history.jsonl").write_text("".join(json.dumps(line) + "\n" for line in lines))
    (tmp_path / "events.jsonl").write_text(json.dumps({"event": "network", "time": 50 * 10**6}) + "\n")
    said = [
        (51, 51, "c1", "n1", "", {"type": "broadcast", "message": 7, "msg_id": 1}),
        (52, 52, "c3", "n1", "", {"type": "broadcast", "message": 8, "msg_id": 1}),  # another operation
        (60, 60, "n1", "n2", "cut", {"type": "gossip", "messages": [3, 7]}),
        (61, 71, "n1", "n3", "", {"type": "gossip", "messages": [7]}),
        (62, 62, "n1", "n3", "", {"type": "gossip", "messages": [77, 1.7]}),
        (70, 70, "n1", "c1", "", {"type": "broadcast_ok", "in_reply_to": 1}),
        (860, 860, "c2", "n2", "", {"type": "read", "msg_id": 5}),
        (861, 861, "n2", "c2", "", {"type": "read_ok", "messages": [], "in_reply_to": 5}),
    ]
    journal = MessageJournal(tmp_path / MESSAGES_FILE)
    for n, (sent, came, src, dest, lost, body) in enumerate(said):
        journal.record(n, sent * 10**6, came * 10**6, src, dest, lost, json.dumps(body).encode())
    journal.close()
    assert (journal.counts["clients"], journal.counts["servers"], journal.counts["lost"]) == (5, 3, 1)
    shown = draw_anomaly_messages(tmp_path, Anomaly("lost-write", "7 is lost", [0, 1, 2, 3]))
    assert shown == [
        "                c1       c2       n1       n2       n3",
        "   0.101 s      ├────────┼───────>│        │        │      broadcast message=7",
        "   0.110 s      │        │        ├────x   │        │      gossip messages=[3,7]  LOST: cut",
        "   0.111 s      │        │        ├────────┼───────>│      gossip messages=[7]  10 ms",
        "   0.120 s      │<───────┼────────┤        │        │      broadcast_ok",
        "   0.910 s      │        ├────────┼───────>│        │      read",
        "   0.911 s      │        │<───────┼────────┤        │      read_ok messages=[]",
    ]
    assert draw_anomaly_messages(tmp_path, Anomaly("x", "")) == []
