"""Lets several harnesses change the same value, such as a CPU quota, and still restore its original.

Idea. If two harnesses limit one node and each restores what it found, one of them restores the other's limit. So a harness does not write a
value directly, but adds a claim to the shared record (`shared_record.py`). The value is computed from the original and all current claims
(for a limit, the strictest wins), and the last claim to end restores the original. The record has one entry per value:

    was      the original value
    by       the claims: run id -> what that run requests
    ours     the values that a harness may have set: the last one and, during a write, the next one
    owners   true if the value's owner (anyone but a harness, such as an administrator) has changed it meanwhile

Invariant. The entry is saved before the value is written. So wherever an agent is killed, the value is either `was` or in `ours`, and any
other process can restore it. Any third value must have been set by the owner, and becomes the new original. Kinds for which that conclusion
does not hold opt out (`ValueKind.watched`).

Example, with a CPU quota of 100 %:

    A claims 20    was=100  by={A: 20}         the quota is 20
    B claims 5     was=100  by={A: 20, B: 5}   the quota is 5
    A ends         was=100  by={B: 5}          the quota is 5
    B ends         the entry is removed        the quota is 100

A run's claims last as long as its lease, which it renews every second. Once that has expired, the next harness that notices ends them.

Sources. Saving before writing is the write-ahead rule of database recovery. Leases are from Gray and Cheriton, "Leases" (1989).
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Mapping
from typing import Any, NamedTuple

from ..errors import format_error
from .kinds import GONE_ERRORS, KINDS, Entry, ValueKind
from .shared_record import RecordContent, SharedRecord

OWNER_SETTLE_S = 0.02  # time for the owner to finish a change that spans two files
GRACE_S = 4.0  # extra time after a lease expires, so that the dead run's own watchdog can clean up first


class ClaimResult(NamedTuple):
    """The result of claiming a value.

    `was` is the original, `value` the value now set, `others` the other runs that claim it, and `why` the reason for a failure, or "".
    """

    was: Any
    value: Any
    others: tuple[str, ...]
    why: str = ""


class ReleaseResult(NamedTuple):
    """The result of releasing a claim.

    `value` is the value now set, `others` the runs that still claim it, `owners` whether its owner changed it meanwhile, and `why` the
    reason for a failure, or "".
    """

    value: Any
    others: tuple[str, ...]
    owners: bool = False
    why: str = ""


class LeaseLost(BaseException):
    """Other harnesses considered this run dead and have undone its faults."""


class Claims:
    """The claims of one run. A value is identified by its kind (`kinds.py`) and a key, which names a process or a control group, say.

    The record stores the value's entry in its "things", under "KIND KEY".
    """

    def __init__(self) -> None:
        self._has_lease = False  # whether this run has a lease in the record
        self._prune_threshold = 100  # stale entries are pruned when the record has more than twice this many
        self.configure("", 8.0)

    def configure(self, run: str, lease_s: float, record_folder: str = "") -> None:
        """Set the run id, the duration of its lease, and the record's folder ("" for the default, shared one)."""
        self.run, self.lease_s, self.record = run, lease_s, SharedRecord(record_folder)

    def acquire(self, kind: str, requests: Mapping[str, Any]) -> dict[str, ClaimResult]:
        """Claim values of one kind and apply the combined claims. `requests` maps each key to what this run requests.

        Return the results by key, omitting values that no longer exist.
        """
        value_kind = KINDS[kind]
        # Callers repeat their claims many times a second. If all are still in force, skip the lock and the write.
        results = self._claims_in_force(value_kind, requests)
        if len(results) == len(requests):
            return results
        results = {}
        with self.record.transaction() as content:
            self._extend_lease(content)
            entries, planned_values = content["things"], {}
            # First add the claims and plan the new values, without writing any.
            for value_key, request in requests.items():
                try:
                    entry, must_recompute = _refresh_entry(value_kind, value_key, entries)
                except Exception as error:
                    results[value_key] = ClaimResult(None, None, (), format_error(error))
                    continue
                if entry is not None:
                    must_recompute = must_recompute or entry["by"].get(self.run) != request
                    entry["by"][self.run] = request
                    planned_values[value_key] = _plan_value(value_kind, entry, must_recompute)
            # Write-ahead: the originals and the planned values are in the record before any value changes.
            self.record.save(content)
            for value_key, value in planned_values.items():
                entry = entries[f"{kind} {value_key}"]
                others = tuple(sorted(set(entry["by"]) - {self.run}))
                why = _write_value(value_kind, value_key, entries, value)
                if why is not None:
                    results[value_key] = ClaimResult(entry["was"], value, others, why)
        return results

    def _claims_in_force(self, value_kind: ValueKind, requests: Mapping[str, Any]) -> dict[str, ClaimResult]:
        """Return the requested claims that are already in force, stopping at the first one that is not."""
        entries, results = self.record.read()["things"], dict[str, ClaimResult]()
        for value_key, request in requests.items():
            entry = entries.get(f"{value_kind.name} {value_key}")
            # Two values in "ours" mean that a write failed or was interrupted.
            if entry is None or entry["by"].get(self.run) != request or len(entry["ours"]) != 1:
                break
            try:
                if entry["ours"][0] not in (None, value_kind.read(value_key)):  # None: a kind that claimants write themselves
                    break
            except Exception:
                break
            results[value_key] = ClaimResult(entry["was"], entry["ours"][0], tuple(sorted(set(entry["by"]) - {self.run})))
        return results

    def release(self, kind: str, keys: Iterable[str]) -> dict[str, ReleaseResult]:
        """Release this run's claims on these keys, leaving other runs' claims in force.

        Return the results by key, omitting values that no longer exist.
        """
        claimed_keys = [
            value_key for value_key in keys if self.run in self.record.read()["things"].get(f"{kind} {value_key}", {"by": ()})["by"]
        ]
        if not claimed_keys:
            return {}
        with self.record.transaction() as content:
            claimed_keys = [
                value_key for value_key in claimed_keys if f"{kind} {value_key}" in content["things"]
            ]  # another run may have removed some meanwhile
            results = self._release(content, self.run, kind, claimed_keys)
            self._drop_unused_lease(content)
        return results

    def release_all(self, run: str | None = None) -> tuple[list[str], list[str]]:
        """Release all claims of a run, by default this one. Return descriptions of (what was restored, what could not be)."""
        run = self.run if run is None else run
        restored: list[str] = []
        failures: list[str] = []
        if not _needs_cleanup(self.record.read(), run):
            return restored, failures
        with self.record.transaction() as content:
            # Collect the keys to release, by kind.
            by_kind: dict[str, list[str]] = {}
            for entry_name, entry in content["things"].items():
                if run in entry["by"] or not entry["by"]:  # an entry without claims is left from an interrupted restore
                    kind, _, value_key = entry_name.partition(" ")
                    by_kind.setdefault(kind, []).append(value_key)
            for kind, keys in by_kind.items():
                if kind not in KINDS:
                    failures += [f"{kind} {value_key}: only the version of Splitbrain that changed it can restore it" for value_key in keys]
                    continue
                for value_key, result in self._release(content, run, kind, keys).items():
                    (failures if result.why else restored).append(
                        f"{KINDS[kind].describe(value_key)}" + (f": {result.why}" if result.why else "")
                    )
            # After a failure the run stays in the record, so that another harness retries once its lease has expired.
            if not failures:
                content["runs"].pop(run, None)
        self._has_lease = self._has_lease and run != self.run
        return restored, failures

    def renew(self) -> None:
        """Renew this run's lease and release the claims of dead runs. Called every second.

        Raise LeaseLost if another harness has removed this run from the record.
        """
        content, now = self.record.read(), time.monotonic()
        if self._has_lease and self.run not in content["runs"]:
            raise LeaseLost
        dead_runs = [run for run, run_info in content["runs"].items() if run_info["until"] + GRACE_S < now and run != self.run]
        if self._has_lease:
            with self.record.transaction() as content:
                self._extend_lease(content)
                if len(content["things"]) > 2 * self._prune_threshold:
                    _prune_entries(content["things"])
                    self._prune_threshold = max(100, len(content["things"]))
        # This takes the lock itself, so it comes after the transaction above.
        for run in dead_runs:
            self.release_all(run)

    def other_claimants(self, kind: str, value_key: str) -> list[str]:
        """Return the other runs that claim this value."""
        entry = self.record.read()["things"].get(f"{kind} {value_key}", {"by": ()})
        return sorted(set(entry["by"]) - {self.run})

    def value(self, kind: str, value_key: str) -> Any:
        """Return the value that the claimants set last, or None if nobody claims it."""
        return (self.record.read()["things"].get(f"{kind} {value_key}", {"ours": ()})["ours"] or [None])[-1]

    def own_claims(self, *kinds: str) -> list[tuple[str, str, Any]]:
        """Return (kind, key, request) for each of this run's claims of these kinds whose value still exists."""
        # `[::2]` drops the separator, leaving (kind, key).
        claims = [
            (*entry_name.partition(" ")[::2], entry["by"][self.run]) for entry_name, entry in self._entries() if self.run in entry["by"]
        ]
        return [each for each in claims if each[0] in kinds and _exists(KINDS[each[0]], each[1])]

    def foreign_claims(self) -> list[tuple[str, str, list[str]]]:
        """Return (kind, key, run ids) for each value that other runs claim."""
        claims = [(*entry_name.partition(" ")[::2], sorted(set(entry["by"]) - {self.run})) for entry_name, entry in self._entries()]
        return [(kind, value_key, runs) for kind, value_key, runs in claims if runs]

    def _entries(self) -> list[tuple[str, Entry]]:
        return list(self.record.read()["things"].items())

    def announce(self, topic: str, value: Any, unless: Callable[[dict[str, Any]], str] = lambda others: "") -> str:
        """Publish `value` under a topic, to tell other harnesses of a fault that needs no restoring.

        An empty value withdraws the announcement. `unless` is called with the other runs' announcements while the record is locked. If it
        returns an objection, nothing is published and the objection is returned. Otherwise the result is "".
        """
        if self.record.read()["runs"].get(self.run, {}).get(topic) == (value or None):
            return ""
        with self.record.transaction() as content:
            if objection := unless(self._announced(content, topic)):
                return objection
            self._extend_lease(content)
            content["runs"][self.run][topic] = value
            if not value:
                del content["runs"][self.run][topic]
            self._drop_unused_lease(content)
        return ""

    def announced(self, topic: str) -> dict[str, Any]:
        """Return what other live runs have announced under a topic, by run id."""
        return self._announced(self.record.read(), topic)

    def _announced(self, content: RecordContent, topic: str) -> dict[str, Any]:
        now = time.monotonic()
        announcing_runs = {run: run_info for run, run_info in content["runs"].items() if topic in run_info and run != self.run}
        return {run: run_info[topic] for run, run_info in announcing_runs.items() if run_info["until"] + GRACE_S > now}

    def _extend_lease(self, content: RecordContent) -> None:
        self._has_lease = True
        content["runs"].setdefault(self.run, {})["until"] = time.monotonic() + self.lease_s

    def _drop_unused_lease(self, content: RecordContent) -> None:
        """Remove this run's lease if it has no claims and no announcements left."""
        run_info = content["runs"].get(self.run, {})
        if not set(run_info) - {"until"} and not any(self.run in entry["by"] for entry in content["things"].values()):
            content["runs"].pop(self.run, None)
            self._has_lease = False

    def _release(self, content: RecordContent, run: str, kind: str, keys: Iterable[str]) -> dict[str, ReleaseResult]:
        """Release a run's claims on these keys, and write the values that result. The caller holds the record's lock."""
        value_kind, entries = KINDS[kind], content["things"]
        planned_values: dict[str, Any] = {}
        removed_requests: dict[str, Any] = {}
        ended: dict[str, Entry] = {}
        # First remove the claims and plan the new values, without writing any.
        for value_key in value_kind.sort_for_release(keys):
            old_entry = entries[f"{kind} {value_key}"]
            removed_requests[value_key] = old_entry["by"].pop(run, None)
            try:
                entry, _ = _refresh_entry(value_kind, value_key, entries)
            except Exception:  # the value is unreadable; the attempt to write it reports why
                entry = old_entry
            if entry is None:
                ended[value_key] = old_entry  # the process is gone, but its children may have inherited the value
            else:
                planned_values[value_key] = _plan_value(value_kind, entry, True)
        # Write-ahead, as for a new claim. If we are killed from here on, an entry without claims tells others to finish restoring.
        self.record.save(content)
        # Then write the values. `why` is "" on success, the reason on failure, and None if the value has ceased to exist.
        results = {}
        for value_key, value in planned_values.items():
            entry = entries[f"{kind} {value_key}"]
            others, previous_values = tuple(sorted(entry["by"])), list(entry["ours"])
            why = _write_value(value_kind, value_key, entries, value)
            if why:
                if removed_requests[value_key] is not None:  # otherwise the entry has no claims, which also causes a retry
                    entry["by"][run] = removed_requests[value_key]  # put the claim back, so that the next cleanup retries
            elif not others:
                # The last claim has ended. Keep the values that we had set: they identify the children that inherited them.
                ended[value_key] = {**entry, "ours": previous_values}
                entries.pop(f"{kind} {value_key}", None)
            if why is not None:
                results[value_key] = ReleaseResult(value, others, bool(entry.get("owners")), why)
        # Finally restore the children that inherited a value on which no claim is left.
        for value_key, why in value_kind.restore_children(ended, entries).items() if ended else ():
            results[value_key] = ReleaseResult(None, (), False, why)
        return results


def _needs_cleanup(content: RecordContent, run: str) -> bool:
    """Return True if the record has a lease or claim of this run, or an entry left from an interrupted restore."""
    return run in content["runs"] or any(run in entry["by"] or not entry["by"] for entry in content["things"].values())


def _refresh_entry(value_kind: ValueKind, value_key: str, entries: dict[str, Entry]) -> tuple[Entry | None, bool]:
    """Create or update the entry for a value. Return (the entry, whether the value must be recomputed).

    The entry is None if the value no longer exists.
    """
    entry_name = f"{value_kind.name} {value_key}"
    entry = entries.get(entry_name)
    try:
        current = value_kind.read(value_key)
        if entry is None:
            entry = entries[entry_name] = {"was": value_kind.original(value_key, current, entries), "ours": [], "by": {}}
        elif value_kind.watched and entry["ours"] and current not in (entry["was"], *entry["ours"]):
            # No harness set this value, so its owner did. Wait in case the owner is about to write a second file of the same
            # control group, then adopt the result as the new original.
            time.sleep(OWNER_SETTLE_S)
            entry["was"], entry["owners"] = value_kind.read(value_key), True
            return entry, True
    except GONE_ERRORS:
        entries.pop(entry_name, None)
        return None, False
    return entry, not entry["ours"]


def _plan_value(value_kind: ValueKind, entry: Entry, must_recompute: bool) -> Any:
    """Return the value to set, and add it to the entry's "ours". Without claims, that is the original.

    The claims are combined again only if `must_recompute` is true. Otherwise the value that was planned last is kept.
    """
    value = entry["was"]
    if entry["by"]:
        value = value_kind.combine(value, list(entry["by"].values())) if must_recompute else entry["ours"][-1]
    # Keep the previous value too: until the write has happened, either may be in force.
    entry["ours"] = [*entry["ours"][-1:], value]
    return value


def _write_value(value_kind: ValueKind, value_key: str, entries: dict[str, Entry], value: Any) -> str | None:
    """Write a value unless it is already set. Return "" on success, the reason on failure, or None if it no longer exists."""
    entry_name = f"{value_kind.name} {value_key}"
    try:
        if value is not None and not value_kind.is_set(value_key, value):
            value_kind.write(value_key, value)
        entries[entry_name]["ours"] = [value]  # the write is complete, so the previous value can no longer be in force
    except GONE_ERRORS:
        entries.pop(entry_name, None)
        return None
    except Exception as error:
        return format_error(error)
    return ""


def _exists(value_kind: ValueKind, value_key: str) -> bool:
    try:
        value_kind.read(value_key)
    except GONE_ERRORS:
        return False
    except OSError:
        return True
    return True


def _prune_entries(entries: dict[str, Entry]) -> None:
    """Remove the entries of values that no longer exist."""
    for entry_name in list(entries):
        kind, _, value_key = entry_name.partition(" ")
        if kind in KINDS and not _exists(KINDS[kind], value_key):
            del entries[entry_name]


class ReleaseSummary(NamedTuple):
    """Messages about released claims: what could not be restored (`left`), and notes on the rest."""

    left: list[str]
    notes: list[str]


def summarize_release(node: str, *results: Mapping[str, ReleaseResult], still: str = "limits it") -> ReleaseSummary:
    """Summarize the results of releasing a node's claims. `still` completes the note "another harness still ..."."""
    all_results = [result for each in results for result in each.values()]
    failures = [f"{node}: {result.why}" for result in all_results if result.why]
    others = sorted({run for result in all_results for run in result.others})
    notes = [f"another harness (run {', '.join(others)}) still {still}"] if others else []
    if any(result.owners for result in all_results):
        notes.append("its owner changed the limit during the fault" + ("" if others else ", and that limit now applies"))
    return ReleaseSummary(failures, notes)
