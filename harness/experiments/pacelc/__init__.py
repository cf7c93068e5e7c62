"""Classifies a system by PACELC: availability or consistency during a partition, and latency or consistency otherwise.

These classes are usually taken from documentation. Here each is based on a run, with its measurements and history. All consistency levels
run the workload `visibility` under the same schedule. It has one writer per key, so staleness is exact.

`level.py` runs one level and combines the rest: `read_lag.py` measures each read's staleness, `window.py` summarizes some nodes' clients
over a time span, `letters.py` derives the class, and `pbs.py` predicts staleness. `page.py` and `scatter.py` write the report.

Source: Abadi: Consistency tradeoffs in modern distributed database system design, IEEE Computer 45(2), 2012.
"""
