"""Kills ZooKeeper after it has created a transaction log, and before it writes the header. Needs strace and Debian's libzookeeper-java.

python killed.py            the server does not start again
python killed.py control    after a kill a little later, before the log's sync, it does
"""

import contextlib
import socket
import struct
import subprocess
import sys
import tempfile
import time

CONNECT = struct.pack(">iiqiqi16x", 44, 0, 0, 30_000, 0, 16)  # asks for a new session, which is a transaction
JAVA = ["java", "-Dzookeeper.admin.enableServer=false", "-cp", "/usr/share/java/zookeeper.jar:/usr/share/java/slf4j-simple.jar"]


def open_session(wrapper=()):
    """Start the server, open a session, and kill the server. Return whether it served, or else its last error."""
    with tempfile.TemporaryFile("w+") as log:
        server = subprocess.Popen([*wrapper, *JAVA, "org.apache.zookeeper.server.ZooKeeperServerMain", f"{folder}/zoo.cfg"], stderr=log)
        try:
            while server.poll() is None:
                with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port), timeout=5) as connection:
                    connection.sendall(CONNECT)
                    if connection.recv(100):
                        return "it serves"
                time.sleep(0.2)
        finally:
            server.kill()
            server.wait()
        log.seek(0)
        errors = [line.strip() for line in log if line.startswith("java.")]
        return "it was killed" if server.returncode < 0 else f"it exits with {errors[-1]}"


with tempfile.TemporaryDirectory() as folder:
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    with open(f"{folder}/zoo.cfg", "w") as config:
        config.write(f"dataDir={folder}\nclientPort={port}\nclientPortAddress=127.0.0.1\n")
    print("first start:", open_session())
    kill = f"inject={'fdatasync' if 'control' in sys.argv else 'write'}:signal=KILL"
    print("second start:", open_session(["strace", "-f", "-o", "/dev/null", "-e", kill, "-P", f"{folder}/version-2/log.2"]))
    print("third start:", open_session())
