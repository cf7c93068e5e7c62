"""Says which episodes of a schedule a run played, and what it would take to play the others."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from splitbrain.harness.core.decisions.aliases import format_exclusions
from splitbrain.harness.core.util.formatting import format_count

MAX_BRIEF_NAMES = 2


def describe_episodes(facts: Mapping[str, Any], is_brief: bool = False) -> str:
    """Describe the coverage checker's facts about episodes; "" if the run had none. An only one, such as a row's, is not counted."""
    if not facts:
        return ""
    played = set(facts["played"])
    unplayed = facts["unplayed"]
    if len(played) == 1 and not unplayed and not facts["left_out"]:
        return f"the measured failover time was {facts['measured_failover_s']:g} s" if "measured_failover_s" in facts else ""
    sentence = f"{len(played)} of {len({*played, *unplayed, *facts['left_out']})} were played"
    if "measured_failover_s" in facts:
        sentence += f", at a measured failover time of {facts['measured_failover_s']:g} s"
    sentences = [sentence]
    names = f"{len(unplayed)} others" if is_brief and len(unplayed) > MAX_BRIEF_NAMES else ", ".join(unplayed)
    if "suspicion" in facts:
        sentences.append(f"the run stopped early, because {facts['suspicion']}")
        sentences.append(f"with --time-limit {facts['needed_s']} it goes on to {names}")
    elif "needed_s" in facts:
        sentences.append(f"no time for {names}: --time-limit {facts['needed_s']} would cover all")
    elif unplayed:
        sentences.append(f"the run was stopped before {names}")
    if left_out := facts["left_out"]:
        sentences.append(f"left out: {format_exclusions(left_out.items())}")
    return "; ".join(sentences)


def describe_places(coverage: Mapping[str, Any]) -> str:
    """Say at how many of the rare file operations that a run saw it crashed a node; "" if it did not look for any."""
    if "places" not in coverage:
        return ""
    tried = len(coverage["places"]["tried"])
    seen = tried + len(coverage["places"]["untried"])
    if not seen:
        return "no file operation was seen in the nodes' data folders"
    return f"nodes were crashed at {tried} of the {format_count(seen, 'rare file operation')} seen"
