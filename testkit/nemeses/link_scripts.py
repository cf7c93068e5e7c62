"""Scripts that run inside a node to test its links and its name resolution."""

RESOLVE = """
import socket
asker = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
asker.settimeout(0.6)
try:
    asker.sendto(b"\\1\\2\\1\\0\\0\\1" + bytes(6) + b"\\2n2\\0\\0\\1\\0\\1", ("127.0.0.11", 53)); print(len(asker.recv(999)) > 20)
except OSError as error: print(type(error).__name__)
"""
TALK = """
import socket
s = socket.create_connection(({!r}, {}))
print('on', flush=True)
try: print(s.recv(1))
except OSError as error: print(type(error).__name__)
"""
