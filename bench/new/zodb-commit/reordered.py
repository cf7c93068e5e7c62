"""Kills ZODB before a commit's fsync, and zeroes a block that this commit appended, as a power cut can on ext4 with data=writeback.

python reordered.py            the database cannot be opened, although no synced byte was touched
python reordered.py control    the same block is lost, but so is the change of the commit's status, and the earlier commits are there

Needs only ZODB.
"""

import logging
import os
import signal
import sys
import tempfile

import ZODB
from persistent.list import PersistentList

BLOCK = 4096
STATUS = 16  # the offset of the status in a transaction record
logging.disable()

with tempfile.TemporaryDirectory() as folder:
    path = f"{folder}/Data.fs"
    database = ZODB.DB(path)
    for number in range(10):
        with database.transaction() as connection:
            connection.root()[number] = "committed"
    database.close()
    synced = os.path.getsize(path)
    if os.fork() == 0:
        sys.modules["ZODB.FileStorage.FileStorage"].fsync = lambda _: os.kill(os.getpid(), signal.SIGKILL)
        with ZODB.DB(path).transaction() as connection:
            connection.root()["more"] = [PersistentList([number]) for number in range(100)]
        os._exit(1)
    os.wait()
    size = os.path.getsize(path)
    lost = (size // BLOCK - 1) * BLOCK
    assert lost > synced + STATUS
    with open(path, "r+b") as file:
        file.seek(lost)
        file.write(bytes(BLOCK))
        if "control" in sys.argv:
            file.seek(synced + STATUS)
            file.write(b"c")  # as tpc_vote wrote it
    print(f"{synced} of {size} bytes were synced; the block at {lost} reads as zeros")
    try:
        print(list(ZODB.DB(path).open().root().values()).count("committed"), "of 10 commits are there")
    except Exception as error:
        print(repr(error).replace(f"{folder}/", ""))
