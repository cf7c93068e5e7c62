"""Clock faults: skew the wall clock of single processes by patching their vDSO, or set the clock of a whole machine.

`vdso.py` explains how the patch works; start there.
"""
