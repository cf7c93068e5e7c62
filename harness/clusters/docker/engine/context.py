"""Finds the Docker Engine that the `docker` command would use here.

Faults must hit the containers that `docker ps` shows, and versions of the SDK read contexts in different ways. So this module reads the
same settings as `docker`, in the same order: DOCKER_HOST, DOCKER_CONTEXT, then `currentContext` in config.json. A context's files are under
DOCKER_CONFIG. DOCKER_TLS_VERIFY, DOCKER_TLS and DOCKER_CERT_PATH apply to DOCKER_HOST.
"""

from __future__ import annotations

import contextlib
import hashlib
import json
import os
from collections.abc import Mapping
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import urlsplit

from splitbrain.harness.core.errors import SetupError

DEFAULT = "default"
SOCKET = "/var/run/docker.sock"
PLAIN_PORT, TLS_PORT = 2375, 2376
LOOPBACK = ("localhost", "::1", "127.")
NOTHING_STARTED = "nothing was started"


class Tls(NamedTuple):
    """Paths of certificates, or "". Without `verify` the server's identity is not checked."""

    ca: str = ""
    cert: str = ""
    key: str = ""
    verify: bool = True


class EngineEndpoint(NamedTuple):
    """Where an Engine listens (unix:///path, tcp://host:port or ssh://user@host:port), and the Docker context that names it, if any."""

    url: str
    tls: Tls | None = None
    context: str = ""

    def __str__(self) -> str:
        return f"{self.url} (Docker's context {self.context})" if self.context else self.url

    @property
    def machine(self) -> str:
        """The host on which ports are published: this machine, or that of a remote Engine."""
        host = urlsplit(self.url).hostname or ""
        return host if host and not host.startswith(LOOPBACK) else "127.0.0.1"


def is_same_engine(url: str, other: str) -> bool:
    """Return whether two addresses lead to one Engine, as far as that shows without asking it. /var/run is often a link to /run."""
    first, second = (os.path.realpath(each.removeprefix("unix://")) if each.startswith("unix://") else each for each in (url, other))
    return first == second


def find_engine_endpoint(env: Mapping[str, str] | None = None) -> EngineEndpoint:
    """Return the Engine that this environment selects. Raise SetupError for a context or address that `docker` also rejects."""
    env = os.environ if env is None else env
    folder = Path(env.get("DOCKER_CONFIG") or Path.home() / ".docker")
    name = DEFAULT if env.get("DOCKER_HOST") else env.get("DOCKER_CONTEXT") or _current_context(folder) or DEFAULT
    return _from_environment(env, folder) if name == DEFAULT else _from_context(folder / "contexts", name)


def _current_context(folder: Path) -> str:
    """Return the context selected by `docker context use`. An unreadable file is ignored, as by `docker`."""
    with contextlib.suppress(OSError, ValueError):
        config = json.loads((folder / "config.json").read_bytes())
        return str(config.get("currentContext") or "") if isinstance(config, dict) else ""
    return ""


def _from_environment(env: Mapping[str, str], folder: Path) -> EngineEndpoint:
    verify = bool(env.get("DOCKER_TLS_VERIFY"))
    use_tls = verify or bool(env.get("DOCKER_TLS"))
    default = f"tcp://localhost:{TLS_PORT}" if use_tls else f"unix://{SOCKET}"
    url = normalize_address(env.get("DOCKER_HOST", "").strip() or default)
    if not use_tls or not url.startswith("tcp:"):
        return EngineEndpoint(url)
    certificates = Path(env.get("DOCKER_CERT_PATH") or folder)
    ca, cert, key = (str(certificates / f"{stem}.pem") for stem in ("ca", "cert", "key"))
    if not os.path.isfile(ca):
        raise SetupError(
            f"DOCKER_TLS or DOCKER_TLS_VERIFY is set, but {ca} does not exist",
            NOTHING_STARTED,
            "set DOCKER_CERT_PATH to the certificates' folder",
        )
    has_client_cert = os.path.isfile(cert) and os.path.isfile(key)
    return EngineEndpoint(url, Tls(ca, cert if has_client_cert else "", key if has_client_cert else "", verify))


def _from_context(contexts: Path, name: str) -> EngineEndpoint:
    digest = hashlib.sha256(name.encode()).hexdigest()
    hint = "list the contexts with `docker context ls`; select one with `docker context use NAME` or DOCKER_CONTEXT=NAME"
    try:
        metadata: Any = json.loads((contexts / "meta" / digest / "meta.json").read_bytes())
        engine = dict(metadata["Endpoints"]["docker"])
    except FileNotFoundError:
        raise SetupError(f"Docker's current context is {name!r}, which does not exist", NOTHING_STARTED, hint) from None
    except (OSError, ValueError, KeyError, TypeError) as error:
        raise SetupError(f"Docker's context {name!r} cannot be read: {error!r}", NOTHING_STARTED, hint) from error
    url = normalize_address(engine.get("Host") or f"unix://{SOCKET}")
    files = contexts / "tls" / digest / "docker"
    ca, cert, key = (str(files / f"{stem}.pem") if (files / f"{stem}.pem").is_file() else "" for stem in ("ca", "cert", "key"))
    verify = not engine.get("SkipTLSVerify")
    tls = Tls(ca, cert, key, verify) if url.startswith("tcp:") and (files.is_dir() or not verify) else None
    return EngineEndpoint(url, tls, name)


def normalize_address(text: str) -> str:
    """Complete an address (`host`, `host:port`, `tcp://`, `unix://`) as `docker` does. Raise SetupError if it is invalid."""
    scheme, separator, rest = text.partition("://")
    if not separator:
        scheme, rest = "tcp", text
    if scheme == "unix":
        return f"unix://{rest or SOCKET}"
    if scheme == "ssh" and urlsplit(text).hostname:
        return text
    if scheme in ("tcp", "http", "https"):
        with contextlib.suppress(ValueError):
            parts = urlsplit(f"tcp://{rest}")
            host = parts.hostname or "localhost"
            return f"tcp://{f'[{host}]' if ':' in host else host}:{parts.port or PLAIN_PORT}{parts.path.rstrip('/')}"
    raise SetupError(
        f"unsupported Docker Engine address {text!r}",
        NOTHING_STARTED,
        "set DOCKER_HOST to unix:///path, tcp://host:port or ssh://user@host",
    )
