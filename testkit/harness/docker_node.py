"""The node program of the test target in docker_target.py.

It answers each line on PORT with its state as JSON, and sends UDP heartbeats to its peers. A line that names a probe runs it first.
"""

import ctypes
import errno
import json
import os
import select
import signal
import socket
import sys
import time
from itertools import repeat
from pathlib import Path

PORT, PEER_PORT = 7000, 7001
config = json.loads(Path(sys.argv[1]).read_text())
starts = Path(config["data"]) / "starts"
number = int(starts.read_text()) + 1 if starts.exists() else 1
starts.write_text(str(number))
since = time.monotonic()
print(f"start {number} of {config['me']}", flush=True)
if config.get("ends"):  # a container's first process ignores SIGTERM unless it has a handler
    signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
if os.fork() == 0:
    while True:
        time.sleep(60)
libc, raw, gettime = ctypes.CDLL(None), (ctypes.c_long * 2)(), {"x86_64": 228, "aarch64": 113}[os.uname().machine]


def measure_skew_ns():
    libc.syscall(gettime, 0, raw)
    return time.time_ns() - (raw[0] * 10**9 + raw[1])


def measure_cpu_share(seconds):
    """Spin for this many seconds, and return the share of a CPU that it got."""
    begin, used = time.monotonic(), time.process_time()
    while time.monotonic() - begin < seconds:
        pass
    return (time.process_time() - used) / (time.monotonic() - begin)


def allocate_megabytes(megabytes):
    """Allocate up to this many MB, a quarter at a time, and return how many it got."""
    kept = []
    try:  # in one call: a loop's own pages would thrash for minutes before the OOM killer acts
        kept.extend(map(b"x".__mul__, repeat(1 << 18, int(4 * megabytes))))
    except MemoryError:
        pass
    return len(kept) / 4


def try_open(_):
    """Open a file, and return "a descriptor" or the name of the error."""
    try:
        os.close(os.open("/dev/null", os.O_RDONLY))
    except OSError as error:
        return errno.errorcode[error.errno]
    return "a descriptor"


def list_priorities(_):
    """Return the scheduling policy and nice value of each thread."""
    return [[os.sched_getscheduler(tid), os.getpriority(os.PRIO_PROCESS, tid)] for tid in map(int, os.listdir("/proc/self/task"))]


def query_dns(_):
    """Send a reverse lookup of a peer's address to the name server, and return how it ended."""
    lines = [line.split() for line in Path("/etc/resolv.conf").read_text().splitlines()]
    server = next((words[1] for words in lines if words[:1] == ["nameserver"]), "127.0.0.1")  # as resolvers do
    parts = [*reversed(next(iter(config["peers"].values())).split(".")), "in-addr", "arpa"]
    question = b"".join(bytes([len(part)]) + part.encode() for part in parts) + b"\0\0\x0c\0\1"
    asker = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    asker.settimeout(0.6)
    try:
        asker.sendto(b"\1\2\1\0\0\1" + bytes(6) + question, (server, 53))
        return "an answer" if asker.recv(999) else "nothing"
    except OSError as error:
        return "no answer" if isinstance(error, TimeoutError) else errno.errorcode[error.errno]
    finally:
        asker.close()


PROBES = {"spin": measure_cpu_share, "take": allocate_megabytes, "open": try_open, "threads": list_priorities, "names": query_dns}
server = socket.create_server((config.get("at", "0.0.0.0"), PORT))
udp = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
udp.bind((config.get("at", "0.0.0.0"), PEER_PORT))
clients, heard, beat = [], {}, 0.0
while True:
    if time.monotonic() - beat > 0.02:
        beat = time.monotonic()
        for address in config["peers"].values():
            try:
                udp.sendto(config["me"].encode(), (address, PEER_PORT))
            except OSError:
                pass
    for ready in select.select([server, udp, *clients], [], [], 0.02)[0]:
        if ready is server:
            clients.append(server.accept()[0])
        elif ready is udp:
            who = udp.recv(99).decode()
            heard[who] = heard.get(who, 0) + 1
        else:
            try:
                word = ready.recv(99).decode().strip()
                if word:
                    state = {
                        "me": config["me"],
                        "starts": number,
                        "heard": heard,
                        "skew_ns": measure_skew_ns(),
                        "env": os.environ.get("GREETING"),
                    }
                    state |= {"mono": time.monotonic(), "since": since}
                    what, _, how_much = word.partition(" ")
                    if what in PROBES:
                        state["did"] = PROBES[what](float(how_much or 0))
                    ready.send(json.dumps(state).encode() + b"\n")
            except OSError:
                word = ""
            if not word:
                clients.remove(ready)
                ready.close()
            if word == "die":
                print("dying as asked", flush=True)
                os._exit(3)
