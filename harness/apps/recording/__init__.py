"""Tests an application without scenarios: records requests, restores the state before each, and sends it again.

runs.py                     asks, saves the data, records, runs the campaign, and puts the data back; accepted.py reads `--accept`
recorder.py                 the recording, which recorded.py describes
state/                      saves and restores the data
choosing.py, campaign.py    which requests and pairs become scenarios, and all their trials
replaying.py, references.py one trial; the fault-free ones, and whether a replay can be trusted

harness/apps/verdict/recorded.py and replayed.py have what the verdict adds to that on scenarios.
"""
