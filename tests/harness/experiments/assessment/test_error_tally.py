"""An error is reported if it repeats in the healthy copy, and neither its start nor its isolation explains that."""

import pytest

from splitbrain.harness.check.repeated_errors import explain_repeating_error
from splitbrain.harness.experiments.assessment.error_tally import ErrorTally

NO_ROLE = '2027-01-05 10:00:00.120 UTC [57] FATAL:  role "root" does not exist'
STEADY, END_S = range(-4, 12, 2), 12


def count(times, *lines):
    tally = ErrorTally({"db", "172.18.0.2"}, began=0)
    for time in times:
        for number, line in enumerate(lines):
            tally.note("app", time + number / 100, line)
    return tally


@pytest.mark.parametrize(
    "line",
    [
        NO_ROLE,
        "touch: cannot touch '/backups/dump.sql': Permission denied",
        "ERROR: dial tcp 172.18.0.2:5433: connect: connection refused",
        'could not connect to server at "db" (172.18.0.2), port 5433',
        "2027-01-05 10:00:00 8 [Warning] Access denied for user 'root'@'localhost' (using password: NO)",
        "KeyError: 'region'",
        '{"level":"error","msg":"the queue is broken"}',
    ],
)
def test_an_error_that_repeats_is_reported_once(line):
    (error,) = count(STEADY, line).list_repeating(END_S)
    assert (error.service, error.count, len(error.lines)) == ("app", 6, 1)


@pytest.mark.parametrize(
    "lines",
    [
        ["ERROR app: dial tcp: lookup mail.example.com: no such host", "ERROR: the report failed"],
        ['Post "https://stats.example.org/db": error'],
        ["ERROR: cannot connect to search:9200"],  # a service that the copy lacks
        ["synced: 5 files, error=0"],
        ['"GET /error HTTP/1.1" 200'],
        ['{"s":"I","msg":"Connection ended","attr":{"error":"closed"}}'],
        ["INFO retrying the failed jobs"],
        ["[Warning] Aborted session 9 (Got an error reading communication packets)"],
    ],
)
def test_isolation_and_mere_information_are_neither_awaited_nor_reported(lines):
    tally = count(STEADY, *lines)
    assert (tally.may_repeat(END_S), tally.list_repeating(END_S)) == (False, [])


@pytest.mark.parametrize(("times", "is_awaited"), [(range(-20, -3), False), (range(-20, 1), True), ([-7], False), ([-1], True)])
def test_an_error_of_the_start_or_of_a_probe_ceases(times, is_awaited):
    tally = count(times, NO_ROLE)
    assert (tally.may_repeat(0), tally.list_repeating(END_S)) == (is_awaited, [])


def test_an_error_that_ceases_during_the_watch_is_not_reported():
    assert count(range(-5, 7), NO_ROLE).list_repeating(END_S) == []


def test_lines_that_come_together_are_one_error_with_the_known_line_first():
    (error,) = count(range(-3, 12, 5), "ERROR: the check failed", NO_ROLE).list_repeating(END_S)
    explained = explain_repeating_error(error)
    assert explained.lines == ['FATAL: role "root" does not exist', "ERROR: the check failed"] and "-U" in explained.action


@pytest.mark.parametrize("primary", ["MASTER", "PRIMARY"], ids=["redis", "valkey"])
@pytest.mark.parametrize(
    "message",
    [
        "Unable to AUTH to {}: -WRONGPASS invalid username-password pair or user is disabled.",
        "{} aborted replication with an error: NOAUTH Authentication required.",
    ],
)
def test_a_replica_whose_login_is_refused_gets_its_fix(primary, message):
    (error,) = count(STEADY, f"1:S 10 Jan 2027 13:00:00.120 # {message.format(primary)}").list_repeating(END_S)
    assert "masterauth" in explain_repeating_error(error).action
