"""Learns which log lines accompany a change of primary, so that faults can be placed at them (`chains.py`).

Some bugs are open for one round trip of an election, which no timer hits. A crash point does, but needs a text of the log line.

Idea: a run records when each node began and ceased to claim the role. That gives *occasions*: a short time on some nodes, for each role in
the change. A line belongs to a role if most occasions have it (recall) and it is seldom logged elsewhere (precision). The text for the
crash point is a part of the line that lies between its numbers and names.

Example: n2 is first seen as primary at 7.4 s. In the second before, it logged "n2 became leader at term 5", and n3 "n3 voted for n2". If
that repeats, "became leader at term" is the winner's line, and "voted for" the voter's. "became candidate" scores lower, since losers log
it too.
"""

from __future__ import annotations

import re
import statistics
from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from itertools import chain
from typing import NamedTuple

import msgspec

from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.primaries import TermBegan, TermEnded
from splitbrain.harness.core.util.log_templates import make_log_template
from splitbrain.harness.experiments.reductions import Line, parse_schedule_time
from splitbrain.harness.store.logs import LogLine

WINNER, VOTER, FOLLOWER, DEPOSED, RETURNING = ROLES = ("winner", "voter", "follower", "deposed primary", "returning node")
BEFORE_CLAIM_NS = 1_000_000_000  # a claim is seen by a poll, so it may be this much later than its log line
AFTER_CLAIM_NS = 200_000_000  # a line may be logged a little later than the poll that saw its effect
CATCH_UP_NS = 1_500_000_000  # after a heal, TCP takes a part of this to retransmit
SILENCING_FAULTS = ("partition", "pause")  # after other faults a node starts anew, and its usual lines would hide those of catching up
MIN_LETTERS = 5  # a shorter text is likely to occur in other lines
MIN_OCCASIONS = 2  # a line that was there only once may be a coincidence
MAX_TEMPLATES = 500  # whose texts are tried; each text is looked for in all templates
MIN_SCORE = 0.1
MIN_SHARE_OF_BEST = 0.4  # a line with less of the best score in its role is not used
MAX_LINES_PER_ROLE = 3
# Several lines often come together each time. Then the one with the field's usual word is most likely the decisive one.
USUAL_WORD_FACTOR = 2.0
_USUAL_WORDS = {
    WINNER: re.compile(r"\b(lead(er|ing)|primary|master|won|elected)\b", re.IGNORECASE),
    VOTER: re.compile(r"vot(e|ing)|grant|promis", re.IGNORECASE),
    FOLLOWER: re.compile(r"follow|backup|replica|sync", re.IGNORECASE),
    DEPOSED: re.compile(r"step\w* down|demot|depos|follow|backup", re.IGNORECASE),
    RETURNING: re.compile(r"snapshot|checkpoint|transfer|sync|truncat|roll\w* ?back|catch", re.IGNORECASE),
}


class ElectionLine(msgspec.Struct, frozen=True):
    """A text that nodes in this role log around a change of primary. A higher `weight` means more and better evidence."""

    role: str
    text: str
    weight: float


class _Occasion(NamedTuple):
    """The nodes that had a role in one change of primary, and the time in which they may have logged it."""

    nodes: Collection[str]
    begin: int
    end: int


class _Match(NamedTuple):
    """How well a text fits a role. `first_times` maps the number of each occasion that had it to when it was first logged there."""

    text: str
    score: float
    first_times: Mapping[int, int]


def learn_election_lines(logs: Mapping[str, Sequence[LogLine]], events: Events, faults: Sequence[Line] = ()) -> list[ElectionLine]:
    """Return the best lines for each role in one run. `logs` has the lines of each node, and `faults` is its recorded schedule."""
    faults_begin = events.phase_starts.get("fault", 0)
    begun = [term for term in events.select(TermBegan) if term.at > faults_begin]
    wins = [_Occasion({term.node}, term.at - BEFORE_CLAIM_NS, term.at + AFTER_CLAIM_NS) for term in begun]
    if len(wins) < MIN_OCCASIONS:
        return []
    ended = [term for term in events.select(TermEnded) if term.at > faults_begin]
    losses = [_Occasion({term.node}, term.last_seen, term.at + AFTER_CLAIM_NS) for term in ended]
    lines_by_text = _index_texts(line for lines in logs.values() for line in lines)
    winners = _rank(WINNER, _match_texts(lines_by_text, wins))
    # What the other nodes log until the winner announces its victory is their vote. Afterwards, they are following it.
    others = _match_texts(lines_by_text, [win._replace(nodes=logs.keys() - win.nodes) for win in wins])
    voters = [match for match in others if not winners or _is_logged_first(match, winners[0])]
    ranked = {
        WINNER: winners,
        VOTER: _rank(VOTER, voters),
        FOLLOWER: _rank(FOLLOWER, [match for match in others if match not in voters]),
        DEPOSED: _rank(DEPOSED, _match_texts(lines_by_text, losses)),
        RETURNING: _rank(RETURNING, _match_texts(lines_by_text, _list_returns(faults, faults_begin))),
    }
    return _assign_roles(ranked, len(wins))


def merge_election_lines(lines: Iterable[ElectionLine]) -> dict[str, list[ElectionLine]]:
    """Add up what several runs have learned. Return the best lines of each role that has any, the best first."""
    weights: defaultdict[tuple[str, str], float] = defaultdict(float)
    for line in lines:
        weights[line.role, line.text] += line.weight
    ranked = sorted((ElectionLine(role, text, weight) for (role, text), weight in weights.items()), key=lambda line: -line.weight)
    merged = {}
    for role in ROLES:
        if of_role := [line for line in ranked if line.role == role][:MAX_LINES_PER_ROLE]:
            merged[role] = [line for line in of_role if line.weight >= MIN_SHARE_OF_BEST * of_role[0].weight]
    return merged


def _list_returns(faults: Sequence[Line], faults_begin: int) -> list[_Occasion]:
    """Return the times at which a single node could hear the others again."""
    returns = []
    for fault in faults:
        if fault["fault"] in SILENCING_FAULTS and fault.keys() >= {"at", "for"} and len(fault["target"]) == 1:
            healed = faults_begin + round((parse_schedule_time(fault["at"]) + parse_schedule_time(fault["for"])) * 1e9)
            returns.append(_Occasion(fault["target"], healed, healed + CATCH_UP_NS))
    return returns


def _index_texts(lines: Iterable[LogLine]) -> dict[str, list[LogLine]]:
    """Return each constant text with the lines that contain it, in order of time."""
    lines_by_template: defaultdict[str, list[LogLine]] = defaultdict(list)
    for line in lines:
        lines_by_template[make_log_template(line.text)].append(line)
    repeated = {template: [line.time for line in same] for template, same in lines_by_template.items() if len(same) >= MIN_OCCASIONS}
    # A line of an election comes again seconds later. One with the name of a request comes on all nodes at once, and never again.
    lasting = sorted(repeated, key=lambda template: min(repeated[template]) - max(repeated[template]))[:MAX_TEMPLATES]
    texts = {text for template in lasting for text in _list_texts(template, lines_by_template[template])}
    # A crash point matches any line that contains its text, so lines of other templates count too.
    return {
        text: sorted(line for template, same in lines_by_template.items() if text in template for line in same) for text in sorted(texts)
    }


def _list_texts(template: str, lines: Sequence[LogLine]) -> list[str]:
    """Return the constant parts of a template that a crash point can wait for."""
    parts = (part.strip(" ,;:.") for part in template.split("#"))
    usable = [part for part in parts if part.isprintable() and sum(map(str.isalpha, part)) >= MIN_LETTERS]
    # A template has single spaces and decoded JSON, but a crash point sees the line as it is written.
    return [part for part in usable if all(part in line.text for line in lines)]


def _match_texts(lines_by_text: Mapping[str, Sequence[LogLine]], occasions: Sequence[_Occasion]) -> list[_Match]:
    """Score each text by its recall times its precision, and return those that are good enough."""
    matches = []
    for text, lines in lines_by_text.items():
        times = [line.time for line in lines]
        first_times: dict[int, int] = {}
        inside: set[int] = set()
        for number, occasion in enumerate(occasions):
            for index in range(bisect_left(times, occasion.begin), bisect_right(times, occasion.end)):
                if lines[index].node in occasion.nodes:
                    first_times.setdefault(number, times[index])
                    inside.add(index)
        if len(first_times) < MIN_OCCASIONS:
            continue
        recall, precision = len(first_times) / len(occasions), len(inside) / len(lines)
        if recall * precision >= MIN_SCORE:
            matches.append(_Match(text, recall * precision, first_times))
    return matches


def _rank(role: str, matches: Iterable[_Match]) -> list[_Match]:
    """Return a role's matches with their final scores, the best first."""
    favoured = [
        match._replace(score=match.score * USUAL_WORD_FACTOR) if _USUAL_WORDS[role].search(match.text) else match for match in matches
    ]
    return sorted(favoured, key=lambda match: (-match.score, -len(match.text)))


def _assign_roles(ranked: Mapping[str, Sequence[_Match]], elections: int) -> list[ElectionLine]:
    """Return each role's best lines. Roles overlap in time, so a text is given only to the role that it fits best."""
    best_scores: defaultdict[str, float] = defaultdict(float)
    for match in chain.from_iterable(ranked.values()):
        best_scores[match.text] = max(best_scores[match.text], match.score)
    lines = []
    for role, matches in ranked.items():
        own = [match for match in matches if match.score == best_scores[match.text]]
        lines += [ElectionLine(role, match.text, round(match.score * elections, 2)) for match in own[:MAX_LINES_PER_ROLE]]
    return lines


def _is_logged_first(match: _Match, victory: _Match) -> bool:
    """Return whether a text is usually logged no later than the victory of the same election."""
    delays = [time - victory.first_times[number] for number, time in match.first_times.items() if number in victory.first_times]
    return bool(delays) and statistics.median_low(delays) <= 0
