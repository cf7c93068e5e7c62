"""Makes one write of LevelDB fail as on a full disk, and then writes five more with sync. Needs plyvel 1.5.1, which has LevelDB 1.22.

python failed_write.py            the later writes succeed, but are gone when the database is opened again
python failed_write.py control    if it is opened again right after the error, they stay
"""

import resource
import sys
import tempfile

import plyvel

with tempfile.TemporaryDirectory() as folder:
    database = plyvel.DB(folder, create_if_missing=True)
    limits = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (4096, limits[1]))  # a write beyond this is short, and the next one fails
    try:
        database.put(b"large", bytes(6000), sync=True)
    except plyvel.Error as error:
        print("the first write fails:", str(error).replace(f"{folder}/", ""))
    resource.setrlimit(resource.RLIMIT_FSIZE, limits)

    if "control" in sys.argv:
        database.close()
        database = plyvel.DB(folder)
    for number in range(5):
        database.put(b"%d" % number, bytes(1000), sync=True)
    database.close()
    print(len(list(plyvel.DB(folder))), "of 5 synced writes are there")
