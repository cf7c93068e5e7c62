"""trials.json: all that a run of application scenarios did and observed. Its verdict is computed from this file alone.

A trial runs one scenario on fresh data, with at most two faults. Times are seconds since the trial's first `do` request.
"""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any, Literal

import msgspec

from splitbrain.harness.core.decisions.sweep import Coverage
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.secrets.masking import mask_urls, mask_value
from splitbrain.harness.store.files import read_regular_file, replace_file
from splitbrain.harness.store.kinds import TRIALS_FILE

FORMAT_VERSION = 1
FORMER_MEANINGS = {
    "read": r"^(SELECT|M?GET|HM?GET|HGETALL|LRANGE|SMEMBERS|EXISTS)\b",
    "write": r"^(POST|PUT|PATCH|DELETE|INSERT|UPDATE|REPLACE|MERGE|H?INCR\w*|DECR\w*)\b",
    "commit": r"^COMMIT\b",
    "set": r"^(EXEC \()?(P?SET(EX|NX)?|HM?SET|MSET)\b",
    "invalidate": r"\b(DEL|UNLINK|HDEL|P?EXPIRE|P?SET(EX|NX)?|HM?SET|MSET)\b",
}
INTERRUPTED, UNFINISHED = "it was interrupted", "it was killed, or is still going on"  # values of `cut_short`
FROM_TESTS, FROM_BROWSER = "-- COMMAND", "--record"  # values of `source` if the requests were recorded
SERIAL, ALL_OR_NOTHING = "serial", "all_or_nothing"  # the built-in checks, as a rule names them
FaultName = Literal["race", "lost-answer", "lost-request", "duplicate", "crash-before", "crash-after"]
Outcome = Literal["ok", "refused", "unsure"]
Action = Literal["add", "remove", "update", "send"]
Value = str | int | float


AT_ONCE = "requests at once"  # the name of the point of a race in which no message is held


class Point(msgspec.Struct, frozen=True):
    """A message at which faults can be injected: the n-th one of that name in a trial.

    `sender` is the service that opened the connection. `on` is "answer" if the event is what comes back, such as a job from a queue.
    """

    sender: str
    receiver: str
    name: str
    on: str = "request"
    occurrence: int = 1

    def __str__(self) -> str:
        route = f"{self.receiver} -> {self.sender}" if self.on == "answer" else f"{self.sender} -> {self.receiver}"
        return f"{route}: {self.name}" + (f" #{self.occurrence}" if self.occurrence > 1 else "")


class Staleness(msgspec.Struct, omit_defaults=True):
    """How a read in a race was overtaken by the other request.

    write           the position of that request's write among the trial's messages
    is_held         the read is the held request's
    is_proved       it gets another answer if the other request runs first; otherwise only the tables are known to match
    answer_in_turn  that answer, if it differs in more than its values, as in "1 row"
    """

    write: int
    is_held: bool = False
    is_proved: bool = False
    answer_in_turn: str = ""


class Message(msgspec.Struct, omit_defaults=True):
    """A message that a trial caused between two services.

    traits  "effect": others can see what it does; "expects_answer"; "repeatable": HTTP PUT or DELETE; "acknowledges": an AMQP ack;
            "opaque": TLS or an unknown protocol; "by_value": it carried one of the trial's ids; "background": it also occurs when idle
    fault   the fault that was injected at it
    meanings  what its protocol's parser says that it does, such as "read" or "publish" (nemeses/intercept/protocols/exchange.py)
    reads, writes  the tables that it may read and write; "*" stands for any
    delivery_id    a hash of the id by which its receiver could recognize a repeat
    statement      its SQL with `?` for each value; it is stored only for a stale read and its write
    stale          set for a read in a race that the other request has made stale

    These are never stored:

    keys    `table.column` for the columns that equal one of its values in all rows that it uses
    words   those of its values, in lower case; None if they are not known
    digest  a checksum of the values in its answer
    """

    point: Point
    at_s: float
    answered_s: float | None = None
    answer: str = ""
    traits: list[str] = []
    fault: str = ""
    meanings: list[str] = []
    reads: list[str] = []
    writes: list[str] = []
    delivery_id: str = ""
    statement: str = ""
    stale: Staleness | None = None
    keys: list[str] = []
    words: list[str] | None = None
    digest: str = ""

    def list_meanings(self) -> list[str]:
        """Return its meanings. Earlier releases stored none, and took them from the names that their parsers gave."""
        return self.meanings or [meaning for meaning, names in FORMER_MEANINGS.items() if re.search(names, self.point.name)] or ["other"]


class Injection(msgspec.Struct):
    """A fault at a point. `at_s` is None if no message matched. `evidence` says how it was verified, and is "" if it was not."""

    fault: FaultName
    point: Point
    at_s: float | None = None
    container: str = ""
    evidence: str = ""
    released_s: float | None = None  # when a held message went on


class Part(msgspec.Struct, frozen=True, array_like=True):
    """The masked values at one path of an answer. If some hold the key of a new row, `without_ids` is `text` with those hidden."""

    count: int
    text: str
    without_ids: str = ""


class Shown(msgspec.Struct, omit_defaults=True):
    """What the answer to a recorded request shows (scenarios/parts.py).

    number        the request's position in the recording
    parts         by path; those that are the same in all trials of a scenario are not stored
    digest        a hash of all parts
    is_read       the request only asks
    tables        for a probe: which of the steps' tables it queries, as (service, table)
    names_new_id  for a probe: it may ask for a new row by its key
    """

    number: int
    route: str
    parts: dict[str, Part]
    digest: str = ""
    has_body: bool = False
    is_page: bool = False
    is_read: bool = False
    tables: list[tuple[str, str]] = []
    names_new_id: bool = False


class Request(msgspec.Struct):
    """A `do` step. `text` is the request as the scenario has it, `service` where it went, and `answer` its status or error.

    `shape` is the kind of answer without its data, such as `302 /orders/*/` or `200 {id, status=done}` (scenarios/shapes.py).
    """

    step: str
    text: str
    service: str
    outcome: Outcome
    answer: str
    at_s: float
    answered_s: float
    shape: str = ""
    shown: Shown | None = None


class Change(msgspec.Struct, omit_defaults=True):
    """A row that a trial added, removed or updated in the service `source`, or a message that it sent there, with `table` as its name.

    values        column -> its masked value (scenarios/cells.py); for an update only what changed, and for a number by how much
    row           the `given` step that created the row
    is_linked     it is the trial's for certain: it holds one of the trial's values, or refers to one of its rows
    is_temporary  it expires, or is a job that a service of the project takes
    is_history    its columns show that it only keeps the history of another row
    key           in a recording, a hash of a new row's key, if that is a number
    without_ids   in a recording, the values that hold the key of a new row, with that hidden
    """

    source: str
    table: str
    action: Action
    values: dict[str, Value] = {}
    row: str = ""
    is_linked: bool = False
    is_temporary: bool = False
    delivery_id: str = ""
    is_history: bool = False
    key: str = ""
    without_ids: dict[str, Value] = {}


class TableUse(msgspec.Struct, omit_defaults=True):
    """How the application was seen to read a table that changes (scenarios/table_uses.py).

    selected          the columns that a query singles out
    computed          those from which a write computes a value
    filtered          those in a condition or an aggregate
    swapped           those that a write sets if they still have an earlier value
    is_fetched_whole  something reads all columns, or a whole key or document
    is_searched       a request looks for rows other than by their key
    is_polled         a service adds rows, and only others read them, which also do so when idle
    is_displayed      a recorded request that only asks reads it
    is_cache          only such requests add rows
    holds_keys        it is a pattern of keys, as in Redis
    """

    source: str
    table: str
    selected: list[str] = []
    computed: list[str] = []
    filtered: list[str] = []
    swapped: list[str] = []
    is_fetched_whole: bool = False
    is_searched: bool = False
    is_polled: bool = False
    is_displayed: bool = False
    is_cache: bool = False
    holds_keys: bool = False


class Observation(msgspec.Struct, omit_defaults=True):
    """One evaluation of the rules, and the trial's effects so far.

    seen       `see` step -> its value; None if a step failed or the values are too large to store
    broken     rule -> the values that broke it, such as `len(charges) = 2, len(orders) = 1`
    undecided  key of a step or rule -> why it could not be evaluated
    changes    its effects; None if they were not observed
    probes     what recorded requests were shown after it; None if none was sent
    """

    at_s: float
    seen: dict[str, Any] | None = None
    broken: dict[str, str] = {}
    undecided: dict[str, str] = {}
    changes: list[Change] | None = None
    probes: list[Shown] | None = None


class TrialRecord(msgspec.Struct, omit_defaults=True):
    """One trial.

    name       the same in every run for the same scenario, steps, faults and points; `--trial` takes it
    steps      the `do` steps in their order; in a race the first is held while the others run
    unique     the value of {unique}
    repeats    the number of the trial that this one repeats, to confirm its cause
    quiet      the rules when the application had become quiet
    deadline   the rules `within` seconds after the trial; only this decides
    final      if a rule was broken then: the rules after all other trials were over
    disturbed  another trial injected a fault before this one's deadline
    exited     containers that exited by themselves during it, and were restarted
    is_copy    it was not run: it stands for the recording, or for a fault-free trial of the same requests from the same state
    """

    number: int
    scenario: str
    name: str
    steps: list[str]
    unique: str = ""
    injections: list[Injection] = []
    requests: list[Request] = []
    messages: list[Message] = []
    repeats: int | None = None
    quiet: Observation | None = None
    deadline: Observation | None = None
    final: Observation | None = None
    disturbed: bool = False
    exited: list[str] = []
    is_copy: bool = False


class ScenarioRecord(msgspec.Struct):
    """A scenario's steps, its rules (words -> expression, "" for a Python function), and the points of each step.

    has_effects  its trials' effects were recorded, which earlier releases did not do
    ignore       patterns of tables and columns that are not compared
    accept       a finding's name -> why it is acceptable
    problem      why it was not run, with a hint
    routes       if its steps are recorded requests: their route, or those of a pair
    varying      `table.column` for the values that differed between the recording of such a request and its replay
    """

    name: str
    steps: list[str]
    rules: dict[str, str]
    within: float
    points: dict[str, list[Point]] = {}
    has_effects: bool = False
    ignore: list[str] = []
    accept: dict[str, str] = {}
    problem: str = ""
    routes: list[str] = []
    varying: list[str] = []


class RequestGroup(msgspec.Struct):
    """Recorded requests with the same route, answer and kinds of effect. One is tested for all, unless `problem` says why not."""

    route: str
    count: int
    problem: str = ""


class Recorded(msgspec.Struct):
    """What a run that sends recorded requests again had to do.

    groups     the requests that write
    only       the one finding that was asked for
    unplanned  how many requests and pairs were not yet taken up
    scope      which kinds of trial were asked for (apps/verdict/scope.py)
    shard      such as "2/3", if other jobs test the `elsewhere` other requests and pairs
    estimated_s  scope -> how long its trials were expected to take
    """

    groups: list[RequestGroup] = []
    only: str = ""
    unplanned: int = 0
    scope: str = "all"
    shard: str = ""
    elsewhere: int = 0
    estimated_s: dict[str, int] = {}


class TrialLog(msgspec.Struct):
    """A whole run.

    source     the scenario file as it was given, or "" for scenarios from Python
    attach     the options that select the project, such as ["--compose", "market"]
    services   service -> how many containers it has
    blocked    connections to the outside that were blocked, as (service, host, port); the port is 0 if the lookup was blocked
    only       the one trial or scenario that was asked for
    cut_short  why the run ended early
    background  what changed while no request was sent
    unseen     why some of the project's data could not be observed at all
    missed     `service` or `service table` -> why some changes were missed there, although the service was observed
    recorded   set if the scenarios were made from recorded requests (harness/apps/recording/)
    unrestored_run  the run's id, for `heal`, if the user's data has not been put back
    uses       how the application reads the tables that change
    data       the user's patterns of tables and columns in which every difference counts
    on_copy    the run was on a disposable copy
    is_attached  it was on a running application, so it must leave no container broken; false in the logs of earlier releases
    """

    source: str
    attach: list[str]
    format: int = FORMAT_VERSION
    services: dict[str, int] = {}
    scenarios: list[ScenarioRecord] = []
    trials: list[TrialRecord] = []
    coverage: Coverage = msgspec.field(default_factory=Coverage)
    blocked: list[tuple[str, str, int]] = []
    notes: list[str] = []
    left_behind: list[str] = []
    broken_containers: dict[str, str] = {}
    only: str = ""
    cut_short: str = ""
    seconds: float = 0.0
    background: list[Change] = []
    unseen: list[str] = []
    missed: dict[str, str] = {}
    recorded: Recorded | None = None
    unrestored_run: str = ""
    uses: list[TableUse] = []
    data: list[str] = []
    on_copy: bool = False
    is_attached: bool = False


def format_destination(host: str, port: int) -> str:
    """Return where a blocked connection was to go."""
    return f"{host}:{port}" if port else host


def normalize_table(table: str) -> str:
    """Return one spelling for the table of a change and of a message: in lower case, and without a schema or the database of a key."""
    if ":" in table or "*" in table:
        return re.sub(r"^\d+/", "", table).lower()
    return table.lower().rpartition(".")[2]


def describe_unrestored(run_id: str) -> str:
    """Return the headline of a run that has not put the data back. A stored id may be anybody's text, and must not become an option."""
    return f"your data was not put back: run `splitbrain heal {run_id if run_id.isalnum() else 'RUN'}`"


def write_trials(folder: Path, log: TrialLog) -> None:
    """Store the log, with secrets masked. Different ones stay different, and the password "postgres" does not mask that service."""
    replace_file(folder / TRIALS_FILE, mask_urls(msgspec.json.encode(mask_value(msgspec.to_builtins(log))).decode()))


def read_trials(folder: Path) -> TrialLog:
    """Read a run's log. Raise UsageError if it is damaged or from a later release."""
    path = folder / TRIALS_FILE
    try:
        log = msgspec.json.decode(read_regular_file(path), type=TrialLog)
    except (OSError, msgspec.MsgspecError, RecursionError) as error:
        raise UsageError(f"{path} cannot be read: {error}", way_out="give the folder of a complete run") from error
    if log.format != FORMAT_VERSION:
        raise UsageError(f"{path} has format {log.format}, and this release reads format {FORMAT_VERSION}", way_out="upgrade Splitbrain")
    if unknown := {trial.scenario for trial in log.trials} - {scenario.name for scenario in log.scenarios}:
        raise UsageError(f"{path} has trials of the unknown scenario {min(unknown)!r}", way_out="give the folder of a complete run")
    return log
