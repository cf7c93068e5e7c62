"""A history of transactions that is held to a model of single objects gets a hint that decides it."""

import json

import splitbrain as sb


def test_the_hinted_model_finds_the_stale_read(tmp_path):
    append, read = [["append", "x", 1]], [["r", "x", []]]
    steps = [(0, "invoke", append), (0, "ok", append), (1, "invoke", [["r", "x", None]]), (1, "ok", read)]
    lines = [json.dumps({"process": process, "type": type_, "f": "txn", "value": value}) for process, type_, value in steps]
    path = tmp_path / "history.jsonl"
    path.write_text("\n".join(lines))

    undecided = sb.check(path, consistency="linearizable").results
    assert undecided.valid == "unknown"
    model = undecided.reasons[0].hint.rpartition("--consistency ")[2]
    assert sb.check(path, consistency=model).invalid
