"""Prepares a run, in the same way for every command.

    with open_system(request) as facts:      # facts.py: copy or attach, wait for the start, and survey
        decision = decide(request, facts)    # decision.py: no I/O; the result is immutable
        decision = obtain_consent(decision)  # consent.py: print its notices, and ask about a risk and the faults

`look` prints the decision, `run` executes it, and `search` and `shrink` vary its faults. If the system has not answered yet, the run's own
process surveys it once it is ready, and calls `decide` again (late_survey.py).

Runs on local nodes come this way too. So Docker's SDK and paramiko, which are slow to load, are imported only where they are used.
"""
