"""The server of the fault matrices. Like a database, it has several threads, locks its data folder and keeps syncing a log.

It answers each connection with its state as JSON. With `watched`, it runs as the child of a parent that exits if it ever sees it stopped.

Usage: python matrix_node.py ADDRESS PORT FOLDER [watched]
"""

import contextlib
import fcntl
import json
import os
import signal
import socket
import sys
import threading
import time

SAW_A_STOP = 147
state = {"start": os.urandom(8).hex(), "syncs": 0}


def watch_child(child):
    signal.signal(signal.SIGTERM, lambda *_: os.kill(child, signal.SIGTERM))
    _, status = os.waitpid(child, os.WUNTRACED)
    os._exit(SAW_A_STOP if os.WIFSTOPPED(status) else 0)


def sync_log(log):
    while True:
        with contextlib.suppress(OSError):
            os.write(log, b"x" * 512)
            os.fsync(log)
            state["syncs"] += 1
        time.sleep(0.05)


def list_held_ancestors():
    """Return the names of the processes, from this one upwards, that have a stopped or traced thread."""
    held, pid = [], "self"
    while pid != "0":
        for thread in os.listdir(f"/proc/{pid}/task"):
            with open(f"/proc/{pid}/task/{thread}/status") as file:
                fields = {words[0]: words[1] for words in map(str.split, file) if len(words) > 1}
            if fields["State:"] in "Tt" or fields["TracerPid:"] != "0":
                held.append(fields["Name:"])
        pid = fields["PPid:"]
    return held


def exit_gracefully(folder):
    try:
        os.close(os.open(f"{folder}/stopped", os.O_CREAT))
    finally:
        os._exit(0)


def serve(address, port, folder):
    signal.signal(signal.SIGTERM, lambda *_: exit_gracefully(folder))
    log = os.open(f"{folder}/log", os.O_CREAT | os.O_WRONLY | os.O_APPEND)
    fcntl.flock(log, fcntl.LOCK_EX | fcntl.LOCK_NB)  # fails if anything of the last start is left
    state["was_stopped"] = os.path.exists(f"{folder}/stopped")
    with contextlib.suppress(OSError):
        os.unlink(f"{folder}/stopped")
    threading.Thread(target=sync_log, args=(log,), daemon=True).start()
    listener = socket.create_server((address, int(port)))
    listener.settimeout(0.1)  # Python handles a signal only in this thread, but Linux may deliver it to the other
    while True:
        try:
            with listener.accept()[0] as connection:
                disk = os.statvfs(folder)
                now = {"time": time.time(), "held": list_held_ancestors(), "free": disk.f_bavail * disk.f_frsize}
                connection.sendall(json.dumps({**state, **now}).encode())
        except TimeoutError:
            continue
        except OSError:
            time.sleep(0.02)


if __name__ == "__main__":
    if sys.argv[4:] == ["watched"] and (child := os.fork()):
        watch_child(child)
    serve(*sys.argv[1:4])
