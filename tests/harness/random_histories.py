"""Generates random histories for the tests of Jepsen's file formats."""

ERRORS = [None, None, "late", ["no", 3], {"code": 7, "at": [1.5, "a b"]}, 12, 'said "no"\n', True]


def generate_ops(rng, txns, count=40):
    """Return random ops as dicts: of clients, whose reads are sometimes stale, and of a nemesis."""
    ops, open_, store, processes = [], {}, {}, [0, 1, 2]
    for number in range(1, count):
        if rng.random() < 0.15:
            type_, value = rng.choice(["info", "info", "invoke"]), rng.choice([None, ["n1", {"n2": ["n3"]}], "healed"])
            ops.append({"process": rng.choice(["nemesis", "nemesis:1"]), "type": type_, "f": "cut", "value": value})
        at = rng.randrange(3)
        if (asked := open_.pop(processes[at], None)) is None:
            open_[processes[at]] = asked = (rng.randrange(3), number if rng.random() < 0.5 else None)
            ops.append({"process": processes[at], "type": "invoke", **_make_fields(txns, *asked, None)})
            continue
        (key, written), type_ = asked, rng.choices(["ok", "fail", "info"], [8, 1, 1])[0]
        if type_ == "ok" and written:
            store.setdefault(key, []).append(written)
        seen = store.get(key, [])[: -1 if rng.random() < 0.1 else None] if type_ == "ok" else None
        ops.append({"process": processes[at], "type": type_, **_make_fields(txns, key, written, seen)})
        if type_ != "ok":
            ops[-1]["error"] = rng.choice(ERRORS)
        processes[at] += 3 * (type_ == "info")
    return ops


def _make_fields(txns, key, written, seen):
    if txns:
        return {"f": "txn", "value": [["append", key, written] if written else ["r", key, seen and list(seen)]]}
    return {"f": "write" if written else "read", "value": [key, written or (seen[-1] if seen else None)]}
