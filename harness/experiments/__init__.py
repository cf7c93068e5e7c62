"""One whole run, or many.

`single_run.py` takes one run from its plan to its report. The other modules execute series of runs (`batch.py`): the pattern matrix
(`matrix.py`), known findings (`track.py`), shrinking (`shrink_run.py`), the search for schedules (`search/`), PACELC classes (`pacelc/`),
replays of TLA+ specs (`specs.py`) and the measurement of failover times (`failover.py`).
"""
