"""Lets a test look at events in the form in which they are stored."""

from splitbrain.harness.core.events.codec import encode_event, get_fields


def to_pair(event):
    """Return an event's tag and its stored fields."""
    return event.tag, get_fields(encode_event(event))


def collect_by_tag(events):
    """Return an `emit` that keeps the stored fields of the last event of each kind in this dict."""
    return lambda event: events.update([to_pair(event)])
