"""`splitbrain serve`: serves the store's web interface with uvicorn until Ctrl-C.

This module opens the socket, and chooses the token and the accepted Host headers. It listens on loopback unless another address is given.
"""

from __future__ import annotations

import secrets
import socket
from pathlib import Path

from splitbrain.harness.core.errors import SetupError, UsageError

LOOPBACK_HOSTS = ("localhost", "127.0.0.1", "[::1]")
TOKEN_BYTES = 24  # as in Jupyter


def serve_command(store: str, host: str, port: int) -> int:
    """Serve until Ctrl-C."""
    import uvicorn

    from splitbrain.harness.cli.web.app import create_app

    folder = Path(store)
    if not folder.is_dir():
        raise UsageError(
            f"the store {store} does not exist", way_out="create runs with `splitbrain demo`, or give another folder with --store"
        )
    if not 0 <= port <= 65535:
        raise UsageError(f"--port {port} is out of range", way_out="give a port from 1 to 65535, or 0 for any free port")
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    listening = socket.socket(family, socket.SOCK_STREAM)
    listening.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    try:
        listening.bind((host, port))
        listening.listen()
    except OSError as error:
        listening.close()
        raise SetupError(
            f"cannot listen on {host}:{port}: {error.strerror}", "nothing was started", "check --host, or use --port 0 for any free port"
        ) from error
    url_host = f"[{host}]" if ":" in host else host
    token = secrets.token_hex(TOKEN_BYTES)  # only printed: any user could read it among the arguments of a browser that we started
    print(f"http://{url_host}:{listening.getsockname()[1]}/{token}/   (press Ctrl-C to stop)", flush=True)
    hosts = [*LOOPBACK_HOSTS, url_host] if host not in ("0.0.0.0", "::") else ["*"]
    config = uvicorn.Config(create_app(folder, hosts, token), log_level="warning", access_log=False, lifespan="off", ws="none")
    uvicorn.Server(config).run(sockets=[listening])
    return 0
