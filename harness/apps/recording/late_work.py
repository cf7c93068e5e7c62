"""Tells from a trial's messages that its late work is over, so that the trial need not wait for as long as the recording did.

Most of the time after an answer usually passes while a job waits for a worker's next poll. That time varies, but its end can be seen: the
broker delivers the job. So a trial is over when every job has been delivered, every late write of the recording has been made again, and
nothing more has happened for longer than the workers paused in the recording.

Late work that no visible job explains, such as that of a timer or of a queue in a table, has no such end. It gets the whole time.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Sequence

from splitbrain.harness.apps.recording.recorded import RecordedRequest
from splitbrain.harness.apps.recording.watching import may_write
from splitbrain.harness.store.trials import Message

Write = tuple[str, str, str]  # the sender, the receiver and the name of a message
FAILED_ANSWER = re.compile(r"error|rolled back|not run|[45]\d\d [A-Z]")


def is_driven_by_jobs(request: RecordedRequest) -> bool:
    """Return True if a request's late work is that of jobs which were seen to be published and delivered, each once."""
    if request.embedded_stores:  # no message shows the writes to those
        return False
    late = (message for message in request.messages if message.at_s > request.duration_s)
    if any("opaque" in message.traits for message in late):  # under TLS, a write cannot be told from a read or a heartbeat
        return False
    has_job = any(_is_publication(message) for message in request.messages)
    return has_job and not has_open_job(request.messages)


def has_open_job(messages: Sequence[Message]) -> bool:
    """Return True if some broker has delivered fewer jobs than it was given, or more, so that the counts say nothing."""
    published = Counter(message.point.receiver for message in messages if _is_publication(message))
    delivered = Counter(message.point.receiver for message in messages if _is_delivery(message))
    return published != delivered


def measure_pause(request: RecordedRequest) -> float:
    """Return the longest time for which a late write came after the previous write, delivery or answer."""
    longest_s, previous_s = 0.0, request.duration_s
    for message in request.messages:
        if message.at_s <= request.duration_s:
            continue
        if _is_own_write(message):
            longest_s = max(longest_s, message.at_s - previous_s)
            previous_s = message.at_s
        elif _is_delivery(message):  # the time before it is the broker's, and is awaited as an event
            previous_s = message.at_s
    return longest_s


def has_all_writes(messages: Sequence[Message], requests: Iterable[RecordedRequest]) -> bool:
    """Return True if a trial has made each write that these requests made late, as often as they made it in all."""
    expected = Counter[Write]()
    for request in requests:
        late = _count_writes(message for message in request.messages if message.at_s > request.duration_s)
        # The same statement before the answer must not stand in for the late one.
        expected += Counter({write: count for write, count in _count_writes(request.messages).items() if write in late})
    return expected <= _count_writes(messages)


def _count_writes(messages: Iterable[Message]) -> Counter[Write]:
    """Count the writes that have not failed. One that has may be tried again after any pause."""
    writes = (each for each in messages if _is_own_write(each) and not FAILED_ANSWER.match(each.answer))
    return Counter((each.point.sender, each.point.receiver, each.point.name) for each in writes)


def _is_publication(message: Message) -> bool:
    return message.point.on == "request" and "publish" in message.meanings


def _is_delivery(message: Message) -> bool:
    return message.point.on == "answer" and "effect" in message.traits


def _is_own_write(message: Message) -> bool:
    return message.point.on == "request" and may_write(message) and "background" not in message.traits
