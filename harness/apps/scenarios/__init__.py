"""Tests an application: runs the user's scenarios against a compose project or pods, with a fault at each message between its services.

    scenario.py, file.py      what the user writes, in Python or TOML
    steps.py, queries.py      how a step is carried out, in the syntax of harness/steps/; those for SQL and Redis
    rules.py                  rule expressions
    application.py            the containers, and the relay between them (nemeses/intercept/)
    containers.py, pods.py    the same in Docker and in Kubernetes; attaching.py chooses
    observer.py, trials.py    one trial: its steps and rules; its faults and messages
    stores/, tracker.py       the rows that change in the databases, and whose they are; cells.py masks them, sends.py adds messages
    stored_log.py             masks the stored log: its names by origins.py and vocabulary.py, its numbers by long_numbers.py
    learning.py, points.py    the fault-free trials; the points and faults that they give
    campaign.py, runs.py      all trials of a run, with confirming.py for the repeats; its steps and its folder

harness/apps/verdict/ computes the verdict from the stored trials.
"""
