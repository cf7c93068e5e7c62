"""Sample histories in each file format, and helpers that write and read them."""

import json

EXPECTED_OPS = [
    (0, 5, 0, "invoke", "txn", [["append", 1, 2], ["r", 3, None]]),
    (1, 7, 1, "invoke", "txn", [["r", 1, None]]),
    (2, 9, 0, "ok", "txn", [["append", 1, 2], ["r", 3, []]]),
    (3, 11, 1, "info", "txn", [["r", 1, None]]),
    (4, 12, "nemesis", "info", "kill", None),
    (5, 13, 3, "invoke", "txn", [["r", 1, None], ["r", -4, None]]),
    (6, 14, 3, "fail", "txn", [["r", 1, None], ["r", -4, None]]),
]
JSONL = """\
{"index":0,"time":5,"process":0,"type":"invoke","f":"txn","value":[["append",1,2],["r",3,null]],"error":null,"node":null,"ext":null}
{"index":1,"time":7,"process":1,"type":"invoke","f":"txn","value":[["r",1,null]],"error":null,"node":null,"ext":null}
{"index":2,"time":9,"process":0,"type":"ok","f":"txn","value":[["append",1,2],["r",3,[]]],"error":null,"node":null,"ext":null}
{"index":3,"time":11,"process":1,"type":"info","f":"txn","value":[["r",1,null]],"error":null,"node":null,"ext":null}
{"index":4,"time":12,"process":"nemesis","type":"info","f":"kill","value":null,"error":null,"node":null,"ext":null}
{"index":5,"time":13,"process":3,"type":"invoke","f":"txn","value":[["r",1,null],["r",-4,null]],"error":null,"node":null,"ext":null}
{"index":6,"time":14,"process":3,"type":"fail","f":"txn","value":[["r",1,null],["r",-4,null]],"error":null,"node":null,"ext":null}
"""
PLAIN_EDN = """\
{:index 0, :time 5, :type :invoke, :process 0, :f :txn, :value [[:append 1 2] [:r 3 nil]]}
{:index 1, :time 7, :type :invoke, :process 1, :f :txn, :value [[:r 1 nil]]}
{:index 2, :time 9, :type :ok, :process 0, :f :txn, :value [[:append 1 2] [:r 3 []]]}
{:index 3, :time 11, :type :info, :process 1, :f :txn, :value nil}
{:index 4, :time 12, :type :info, :process :nemesis, :f :kill, :value nil}
{:index 5, :time 13, :type :invoke, :process 3, :f :txn, :value [[:r 1 nil] [:r -4 nil]]}
{:index 6, :time 14, :type :fail, :process 3, :f :txn, :value [[:r 1 nil] [:r -4 nil]]}
"""
RECORDS = """\
[#jepsen.history.Op{:index 0 :time 5 :type :invoke :process 0 :f :txn :value [[:append 1 2] [:r 3 nil]]} ; a comment { "
 #jepsen.history.Op{:index 1 :time 7 :type :invoke :process 1 :f :txn :value ((:r 1 nil))}
 {:value [["append" 1 2], [:r 3 []]], :index 2, :time 9, :type :ok, :process 0, :f :txn #_{:dropped "form"}}
 {:index 3, :time 11, :type :info, :process 1, :f :txn, :value [[:r 1 nil]]}
 {:index 4, :time 12, :type :info, :process :nemesis, :f :kill}
 {:index 5N, :time 13, :type :invoke, :process 3, :f :txn, :value [[:r 1 nil] [:r -4 nil]]}
 {:index 6, :time 14, :type :fail, :process 3, :f :txn, :value [[:r 1 nil] [:r -4 nil]]}]
"""
ARRAY = "[" + ",\n".join(JSONL.splitlines()) + "]"
LOOSE = """\
{"type":"invoke","f":"txn","value":[["append",1,2],["r",3,null]],"process":0,"time":5}

{"type":"invoke","f":"txn","value":[["r",1,null]],"process":1,"time":7,"extra":{"a":1}}
{"f":"txn","type":"ok","value":[["append",1,2],["r",3,[]]],"process":"0","time":9.5}
{"type":"info","f":"txn","value":null,"process":1,"time":11}
{"type":"info","f":"kill","process":"nemesis","time":12}
{"type":"invoke","f":"txn","value":[["r",1,null],["r",-4,null]],"process":3,"time":13}
{"type":"fail","f":"txn","value":[["r",1,null],["r",-4,null]],"process":3,"time":14}"""


def write_history_file(folder, text):
    path = folder / "history"
    path.write_bytes(text if isinstance(text, bytes) else text.encode())
    return path


def to_rows(history):
    return [(op.index, op.time, op.process, op.type, op.f, op.value) for op in history.ops]


LINE = '{"type":"invoke","f":"w","value":1,"process":0}\n'


def to_json_lines(*ops, **more):
    """Format (process, type, f, value) tuples as JSON lines. `more` maps further fields to their values, one per op."""
    rows = [dict(zip(("process", "type", "f", "value"), op, strict=True)) for op in ops]
    for name, values in more.items():
        for row, value in zip(rows, values, strict=True):
            row[name] = value
    return "".join(json.dumps(row) + "\n" for row in rows)


STALE = [(0, "invoke", "write", 1), (0, "ok", "write", 1), (1, "invoke", "read", None), (1, "ok", "read", None)]
