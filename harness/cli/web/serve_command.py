"""`splitbrain serve`: serves the store's web interface with uvicorn until Ctrl-C.

This module opens the socket and chooses the accepted Host headers. It listens on loopback unless another address is given.
"""

from __future__ import annotations

import socket
from pathlib import Path

from splitbrain.harness.core.errors import SetupError, UsageError

LOOPBACK_HOSTS = ("localhost", "127.0.0.1", "[::1]")


def serve_command(store: str, host: str, port: int) -> int:
    """Serve until Ctrl-C."""
    import uvicorn

    from splitbrain.harness.cli.web.app import create_app

    folder = Path(store)
    if not folder.is_dir():
        raise UsageError(f"there is no store {store}", way_out="splitbrain demo makes the first runs; --store DIR names another folder")
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    listening = socket.socket(family, socket.SOCK_STREAM)
    listening.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    try:
        listening.bind((host, port))
        listening.listen()
    except OSError as error:
        listening.close()
        raise SetupError(
            f"{host}:{port} cannot be listened on: {error.strerror}", "nothing was started", "--port 0 takes a free one"
        ) from error
    url_host = f"[{host}]" if ":" in host else host
    print(f"http://{url_host}:{listening.getsockname()[1]}/   (Ctrl-C ends it)", flush=True)
    hosts = [*LOOPBACK_HOSTS, url_host] if host not in ("0.0.0.0", "::") else ["*"]
    uvicorn.Server(uvicorn.Config(create_app(folder, hosts), log_level="warning", lifespan="off")).run(sockets=[listening])
    return 0
