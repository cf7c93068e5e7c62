"""Two real processes at the ends of a link, so that tests can measure it independently of the agent.

The far one echoes UDP and TCP, and the near one sends and measures. Each runs wherever the command prefix `enter` puts it.
"""

import json
import subprocess
import sys

ECHO_SCRIPT = """
import select, socket, sys
address = sys.argv[1]
family = socket.AF_INET6 if ":" in address else socket.AF_INET
udp, tcp = socket.socket(family, socket.SOCK_DGRAM), socket.socket(family, socket.SOCK_STREAM)
udp.bind((address, 9100)); tcp.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1); tcp.bind((address, 9100)); tcp.listen(9)
udp.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 22)
if family == socket.AF_INET: udp.setsockopt(socket.SOL_SOCKET, 11, 1)
print("ready", flush=True)
others = []
while True:
    for ready in select.select([udp, tcp, *others], [], [])[0]:
        if ready is udp:
            data, sender = udp.recvfrom(65536)
            udp.sendto(data, sender)
        elif ready is tcp:
            others.append(tcp.accept()[0])
        else:
            try: data = ready.recv(1 << 16)
            except OSError: data = b""
            if data[:4] == b"sink": pass
            elif data: ready.send(data[:100])
            else: others.remove(ready); ready.close()
"""

MEASURE_SCRIPT = """
import json, select, socket, struct, sys, time
address, what, number = sys.argv[1], sys.argv[2], int(sys.argv[3])
family = socket.AF_INET6 if ":" in address else socket.AF_INET
def udp(number):
    made = socket.socket(family, socket.SOCK_DGRAM)
    made.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 22)
    if family == socket.AF_INET: made.setsockopt(socket.SOL_SOCKET, 11, 1)
    made.connect((address, 9100))
    times, order, broken, errors, sent = {}, [], 0, 0, {}
    quiet = time.monotonic() + float(sys.argv[4])
    n = 0
    while time.monotonic() < quiet:
        if n < number:
            sent[n] = time.monotonic()
            try: made.send(struct.pack(">I", n) + b"U" * 200)
            except OSError: errors += 1
            n += 1
            quiet = time.monotonic() + float(sys.argv[4])
        while select.select([made], [], [], 0.002)[0]:
            data = made.recv(9999)
            if len(data) != 204 or data[4:] != b"U" * 200: broken += 1; continue
            k = struct.unpack(">I", data[:4])[0]
            order.append(k); times.setdefault(k, (time.monotonic() - sent.get(k, 0)) * 1e3)
    rtts = sorted(times.values())
    return {"sent": number, "came": len(times), "copies": len(order) - len(times), "broken": broken, "errors": errors,
            "overtaken": sum(a > b for a, b in zip(order, order[1:])), "rtt_ms": rtts[len(rtts) // 2] if rtts else None,
            "least_ms": rtts[0] if rtts else None, "most_ms": rtts[-1] if rtts else None}
def tcp(number):
    made = socket.create_connection((address, 9100), 5)
    made.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    rtts = []
    for _ in range(number):
        start = time.monotonic(); made.send(b"x"); made.recv(1); rtts.append((time.monotonic() - start) * 1e3)
    return {"rtt_ms": sorted(rtts)[number // 2]}
def bulk(number):
    made = socket.create_connection((address, 9100), 5)
    made.settimeout(50)
    start = time.monotonic(); made.sendall(b"sink" * (number // 4)); made.shutdown(1)
    try: made.recv(1)
    except OSError: pass
    return {"kbit": number * 8 / (time.monotonic() - start) / 1e3}
print(json.dumps({"udp": udp, "tcp": tcp, "bulk": bulk}[what](number)))
"""


class EchoServer:
    """A context manager that runs the echo server at the far end."""

    def __init__(self, enter, address):
        self.address = address
        self.process = subprocess.Popen([*enter, sys.executable, "-I", "-c", ECHO_SCRIPT, address], stdout=subprocess.PIPE, text=True)
        assert self.process.stdout.readline() == "ready\n"

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()


def measure_link(enter, address, what, number, quiet_s=0.3, python=sys.executable):
    """Measure the link from the near end. `what` is "udp" (`number` datagrams), "tcp" (round trips) or "bulk" (bytes)."""
    command = [*enter, python, "-I", "-c", MEASURE_SCRIPT, address, what, str(number), str(quiet_s)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60)
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)
