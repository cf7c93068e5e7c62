"""Kills a standalone MongoDB right after it has acknowledged an insert, and counts the inserts that it has lost. Needs PyMongo.

python killed.py MONGOD            with w: "majority" and j: true, 8.0.23 and 8.3.7 lose the last ones
python killed.py MONGOD control    with w: 1 and j: true, it loses none
"""

import socket
import subprocess
import sys
import tempfile

import pymongo

KILLS, INSERTS = 5, 20
concern = {"w": 1 if "control" in sys.argv else "majority", "journal": True}
with socket.create_server(("127.0.0.1", 0)) as free:
    port = free.getsockname()[1]

with tempfile.TemporaryDirectory() as folder:
    command = [sys.argv[1], "--dbpath", folder, "--port", str(port), "--nounixsocket", "--wiredTigerCacheSizeGB", "0.25"]
    losses = []
    for start in range(KILLS + 1):
        server = subprocess.Popen(command, stdout=subprocess.DEVNULL)
        client = pymongo.MongoClient("127.0.0.1", port, **concern)
        try:
            version = client.server_info()["version"]
            if start > 0:
                losses.append(INSERTS - client.shop.orders.count_documents({"start": start - 1}))
            for _ in range(INSERTS):
                client.shop.orders.insert_one({"start": start})
        finally:
            server.kill()
            server.wait()
            with pymongo.timeout(0.1):  # it would wait for the server, to end its sessions
                client.close()
    print(f"MongoDB {version} with {concern}: acknowledged inserts lost in each kill: {losses}")
