"""A fork server for Python nodes: starts a script repeatedly, each time in a fork of an interpreter that has preloaded its imports.

Starting Python takes longer than playing a whole order. This file is a standalone program, run by the script's own interpreter with the
script as its argument. Only standard library modules are preloaded; the script's own code runs anew in each process.

Its stdin is a socket. Each request is JSON with "folder" and "arguments", and carries three file descriptors: stdin, stdout and stderr. The
reply is the new process's pid.
"""

import array
import ast
import importlib
import json
import os
import runpy
import signal
import socket
import sys
from typing import Any, NoReturn


def main() -> None:
    """Serve fork requests until the socket closes."""
    script = sys.argv[1]
    with open(script, "rb") as text:
        preload_imports(text.read())
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # children are reaped automatically
    server = socket.socket(fileno=os.dup(0))
    while True:
        # The 12 bytes of ancillary data are the three file descriptors.
        request, ancillary, _, _ = server.recvmsg(1 << 16, socket.CMSG_SPACE(12))
        if not request:
            return
        fds: array.array[int] = array.array("i")
        for _, _, data in ancillary:
            fds.frombytes(data)
        pid = os.fork()
        if pid == 0:
            server.close()
            run_script(script, json.loads(request), fds)
        for fd in fds:
            os.close(fd)
        server.sendall(b"%d" % pid)


def preload_imports(text: bytes) -> None:
    """Import the standard library modules that the script's source imports."""
    try:
        tree = ast.parse(text)
    except (SyntaxError, ValueError):
        return  # the script reports the error when it runs
    for node in ast.walk(tree):
        names = [each.name for each in node.names] if isinstance(node, ast.Import) else []
        if isinstance(node, ast.ImportFrom) and node.module and not node.level:
            names = [node.module]
        for name in names:
            if name.partition(".")[0] in sys.stdlib_module_names:
                try:
                    importlib.import_module(name)
                except Exception:
                    continue  # the script reports the error when it runs


def run_script(script: str, request: "dict[str, Any]", fds: "array.array[int]") -> NoReturn:
    """Run the script in this forked process, as the interpreter would, and exit."""
    os.setsid()
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)
    for standard_fd, fd in enumerate(fds):
        os.dup2(fd, standard_fd)
        os.close(fd)
    os.chdir(request["folder"])
    sys.argv = [script, *request["arguments"]]
    sys.path[0] = os.path.dirname(os.path.realpath(script))
    code = 1
    try:
        runpy.run_path(script, run_name="__main__")
        code = 0
    except SystemExit as exit_request:
        code = exit_request.code if isinstance(exit_request.code, int) else int(exit_request.code is not None)
        if isinstance(exit_request.code, str):
            print(exit_request.code, file=sys.stderr)
    except BaseException:
        import traceback

        traceback.print_exc()
    finally:
        try:
            sys.stdout.flush()
            sys.stderr.flush()
        finally:
            os._exit(code)


if __name__ == "__main__":
    main()
