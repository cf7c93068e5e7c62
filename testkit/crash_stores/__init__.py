"""Stores for the target `embedded` with one planted crash bug each, their corrected twins, and correct stores that are unusual.

A class `X` has the bug, and `XFixed` lacks it. `PLANTED` says which faults show it, and `CORRECT` lists the stores that must be VALID.
The stores import nothing of Splitbrain, and run on the local cluster.
"ALICE" marks the classes of bugs of Pillai et al., "All File Systems Are Not Created Equal", OSDI 2014.
"""

from pathlib import Path

# store -> (the --nemesis that suffices, how its finding begins)
PLANTED = {
    "Relink": ("kill", "kill after unlink"),
    "RenameThenLink": ("kill", "kill after rename"),
    "EmptiesFirst": ("kill", "kill after truncating open"),
    "UnlinksFirst": ("kill", "kill after unlink"),
    "LooseBatch": ("kill", "kill after"),
    "SplitRecord": ("kill", "kill after write of `log`, before write of `log`"),
    "NewestFirst": ("kill", "kill after unlink of `*.log`"),
    "NewestFirstUnderLoad": ("kill", "kill after unlink of `*.log`"),
    "DropsUndoLogFirst": ("kill", "kill right after unlink of `undo`, during recovery"),
    "UnsyncedDelete": ("lost", "power cut"),
    "UnsyncedRecovery": ("lost", "power cut"),
    "UnsyncedFolder": ("lost", "power cut"),
    "Direct": ("lost", "power cut"),
    "EarlyAnswer": ("lost", "power cut"),
    "UnsyncedRename": ("metadata", "power cut"),
    "TornAppend": ("torn", "power cut with a torn write"),
    "TornOverwrite": ("torn", "power cut with a torn write"),
    "TornSyncWrite": ("torn", "power cut with a torn write after write of `slots`, in the middle of write of `slots`"),
    "TornHeader": ("torn", "power cut with a torn write right after write of `log`, with a block boundary in its first bytes"),
    "TornTableHeader": ("torn", "power cut with a torn write in the middle of write of `log`, with a block boundary in its first bytes"),
    "TornTrailer": ("torn", "power cut with a torn write right after write of `log`, with a block boundary in its last bytes"),
    "ForgetsTurn": ("torn", "power cut with a torn write after write of `slots`, before fsync of `slots`, for the first time"),
    "ForgetsSyncTurn": ("torn", "power cut with a torn write in the middle of write of `slots`, for the first time"),
    "TrustsTornVersion": ("torn", "power cut with a torn write after write of `slots`, before fsync of `slots`, for the first time"),
    "GrownHeader": ("torn", "power cut with a torn write right after write of `log`, with a block boundary in its first bytes"),
    "ShardedHeader": ("torn", "power cut with a torn write right after write of `shard-*.log`, with a block boundary in its first bytes"),
    "TrustsFooter": ("torn,reordered", "power cut with a torn write after write of `slots`, before fsync of `slots`, for the first time"),
    "ForgetsCheckpoint": ("kill", "kill after truncating open of `checkpoint-*`"),
    "TornMiddle": ("reordered", "power cut with reordered writes"),
    "Head": ("reordered", "power cut with reordered writes"),
    "Index": ("reordered", "power cut with reordered writes"),
    "Mapped": ("reordered", "power cut with reordered writes"),
    "UnsyncedUndoLog": ("torn", "power cut with a torn write"),
    "UnsyncedRollback": ("torn,journal", "power cut that keeps only directory operations"),
    "StaleTemporary": ("torn", "power cut with a torn write after write of `new`"),
    "StaleTemporaryUnderLoad": ("torn", "power cut with a torn write after write of `new`"),
    "MergesTornTail": ("torn", "power cut with a torn write"),
    "StaleDescriptor": ("eio", "EIO from fsync of `./`"),
    "ForgetsDirty": ("enospc", "ENOSPC from write of `new`"),
    "IgnoresExitCode": ("eio", "EIO from fsync"),
    "IgnoresShortWrite": ("short", "short count from write"),
    "RepeatsShortWrite": ("short", "short count from write"),
    "KeepsPartialRecord": ("partial", "short count and ENOSPC from write"),
    "RepeatsSync": ("dropped", "EIO with dropped data from fsync"),
}
CORRECT = [*(f"{name}Fixed" for name in PLANTED), "Daemon", "Eager", "Lazy", "PidLock", "TemporaryName", "Segments", "Base64Log"]


def locate_store(name):
    """Return the value of the option `store` for a class in this folder."""
    [file] = [file for file in Path(__file__).parent.glob("*.py") if f"\nclass {name}:" in file.read_text().replace("(", ":")]
    return f"{file}:{name}"
