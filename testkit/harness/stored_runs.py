"""Writes synthetic run folders of any size."""

import json

from splitbrain.harness.store.plan import Plan, write_plan

S = 1_000_000_000
HOSTILE_TEXT = "<script>document.title='HACKED'</script><img src=x onerror=\"document.title='HACKED'\">\x1b[31m|`*_[x](javascript:1)"


def write_stored_run(folder, count, over_s=28):
    """Write a run of `count` operations on 64 registers with hostile names, under a partition. One read in the middle is stale."""
    folder.mkdir(parents=True)
    write_plan(Plan("quorum_store", workload="register", seed=1), folder / "plan.toml")
    cut = {"pairs": [["n1", "n2"], ["n2", "n1"], ["n1", "n3"], ["n3", "n1"]]}
    rows, values = [], {}
    for number in range(count):
        key, time = f"{HOSTILE_TEXT}{number % 64}", int((1 + number / count * (over_s - 2)) * S)
        if number < 128 or number % 5 == 0:
            values[key] = values.get(key, 0) + 1
            f, asked, given = "write", values[key], values[key]
        else:
            f, asked, given = "read", None, 1 if number == count // 2 + 1 else values[key]
        node = f"n{number % 50 % 3 + 1}"
        rows += [(time, number % 50, "invoke", f, {"key": key, "value": asked}, node)]
        rows += [(time + 200, number % 50, "ok", f, {"key": key, "value": given}, node)]
    for time, type_, f, value in (
        (5, "invoke", "partition", {}),
        (6, "ok", "partition", cut),
        (20, "invoke", "heal", None),
        (21, "ok", "heal", {}),
    ):
        rows.append((time * S, "nemesis:0", type_, f, value, None))
    rows.sort(key=lambda row: row[0])
    begun = next(index for index, row in enumerate(rows) if row[3] == "partition")
    names = ("time", "process", "type", "f", "value", "node")
    lines = [{"splitbrain": 1, "run": folder.name, "workload": "register", "target": "quorum_store"}]
    for index, row in enumerate(rows):
        lines.append({"index": index, **dict(zip(names, row)), "error": None, "ext": None})
        if row[3] == "heal":
            lines[-1]["value"] = {"of": begun}
    (folder / "history.jsonl").write_text("".join(json.dumps(line) + "\n" for line in lines))
    (folder / "logs" / "n1").mkdir(parents=True)
    (folder / "logs" / "n1" / "service.log").write_text(f"00:00:10.000 {HOSTILE_TEXT} became leader\n")
    events = [
        {"event": "start", "wall_ns": 0},
        {"event": "nodes", "nodes": ["n1", "n2", "n3"]},
        *({"event": "phase", "phase": phase} for phase in ("healthy", "fault", "heal", "end")),
    ]
    times = (0, 0, 1, 4, 21, over_s)
    (folder / "events.jsonl").write_text("".join(json.dumps({"time": time * S, **event}) + "\n" for time, event in zip(times, events)))
    return folder
