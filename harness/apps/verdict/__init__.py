"""The verdict on an application's trials: one is wrong if a client, a mail or a call can tell it from every serial order.

Read it in this order (README.md has the same for users):

    facts.py       reduces changes to facts that equal trials have in common
    baseline.py    the fault-free trials, and what is masked because it varies between them
    shown.py       compares answers and probes
    weights.py     which differences in rows count; only `believes_name` lets a name (roles.py) lower one
    comparing.py   one trial beside the fault-free ones
    rules.py       the ordered list of rules that decides; signs.py has their longer conditions
    guesses.py     decides again without names, to say whether one has lowered the result
    describing.py  what a difference is called, and what is shown of it (effects.py, replayed.py)
    judge.py       adds the user's rules, and the `see` steps (outcomes.py)
    findings.py    groups wrong trials; verdict.py, gaps.py and recorded.py make the results
"""
