"""What a fault can do to a system. Faults declare their consequences, and a survey says which of them endanger existing data."""

from __future__ import annotations

from enum import StrEnum


class Consequence(StrEnum):
    """Something that a fault does to a node, or may do. A fault lists these in `consequences`, and a `Survey` in `endangered_by`.

    ENDS_PROCESS    the server exits, and loses what it has only in memory
    DROPS_UNSYNCED  writes that were not synced to disk are lost
    ISOLATES_NODE   its peers may take a running node for dead, because it is cut off, paused or slow
    CUTS_CLIENTS    the run's own clients, or the proxies of --via, cannot reach it
    SKEWS_CLOCK     its wall clock is wrong
    DAMAGES_FILES   its files are damaged or left incomplete
    REPLACES_NODE   a new node, or another version, takes its place
    UNKNOWN         anything; this is assumed of a fault that declares nothing
    """

    ENDS_PROCESS = "ends-process"
    DROPS_UNSYNCED = "drops-unsynced"
    ISOLATES_NODE = "isolates-node"
    CUTS_CLIENTS = "cuts-clients"
    SKEWS_CLOCK = "skews-clock"
    DAMAGES_FILES = "damages-files"
    REPLACES_NODE = "replaces-node"
    UNKNOWN = "unknown"


FAILOVER_CAUSES = (Consequence.ISOLATES_NODE, Consequence.ENDS_PROCESS)
