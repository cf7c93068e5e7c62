"""One connection to a Consul agent through py-consul, and which errors rule out that a request took effect.

The library repeats no request. Agents do repeat some that they forward, so no status 500 counts as a failure, not even "No cluster leader".
"""

from __future__ import annotations

import contextlib
import ssl
import warnings
from collections.abc import Callable, Iterator
from typing import Any, TypeVar

import requests
import urllib3

from splitbrain.harness.core.error_words import name_error
from splitbrain.harness.core.errors import Definite, Indefinite, UsageError
from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.settings.urls import SERVER_NAME
from splitbrain.harness.core.util.install import install_hint, uninstall_hint
from splitbrain.harness.core.util.user_code import call_in_thread
from splitbrain.targets.database import import_library
from splitbrain.targets.tls import get_tls_files, get_verify_mode, uses_tls

T = TypeVar("T")
PORT = 8500
REQUIREMENT = "py-consul>=1.8"
ROOT = "splitbrain/"  # the folder that has a folder for each run
MAX_ERROR_CHARS = 200


class Denied(Definite):
    """The token is unknown, or lacks a permission."""


def load_library() -> Any:
    """Import py-consul. Raise UsageError if it is not installed, or if the module is that of an older library."""
    library = import_library("consul", library_name="py-consul", requirement=REQUIREMENT, target="consul")
    if not hasattr(getattr(library, "std", None), "DEFAULT_TIMEOUT"):
        hint = f"{uninstall_hint('python-consul')}; {install_hint(REQUIREMENT)}"
        raise UsageError(f"the target consul requires {REQUIREMENT}, but the installed module consul is older", way_out=hint)
    return library


def connect(access: Access) -> Any:
    """Return py-consul's client for one agent. It connects at its first request, and takes nothing from the environment."""
    options = access.connection_options
    files, verify = get_tls_files(options), get_verify_mode(options)
    host, port = access.endpoint(access.node.port("client", PORT))
    system_cas = ssl.get_default_verify_paths()
    agent = load_library().Consul(
        f"[{host}]" if ":" in host else host,
        port,
        scheme="https" if uses_tls(options) else "http",
        consistency="consistent",
        verify=verify != "none" and (files.ca or system_cas.cafile or system_cas.capath or True),
        cert=(files.cert, files.key) if files.cert else None,
        connections_timeout=access.timeout_s,
    )
    agent.token = None  # it would be that of CONSUL_HTTP_TOKEN, and the library would omit it from transactions
    session = agent.http.session
    session.trust_env, session.max_redirects = False, 0
    if options["token"]:
        session.headers["X-Consul-Token"] = options["token"]
    if name := options.get(SERVER_NAME):  # a proxy in front of the agent may route by it
        session.headers["Host"] = f"[{name}]" if ":" in name else name
    if uses_tls(options):
        name = options.get("tls_name") or name
        names = {"server_hostname": name, "assert_hostname": verify == "full" and name}
        session.get_adapter("https://").poolmanager.connection_pool_kw.update(names)
        warnings.filterwarnings("ignore", "Unverified HTTPS request")
    return agent


@contextlib.contextmanager
def translate_errors() -> Iterator[None]:
    """Turn the library's errors into Definite if the request was not sent or was denied, and otherwise into Indefinite."""
    from consul import exceptions

    try:
        yield
    except requests.RequestException as error:
        reason = getattr(error.args[0], "reason", None) if error.args else None
        if isinstance(reason, urllib3.exceptions.NewConnectionError):
            raise ConnectionRefusedError("not sent: the connection failed") from error
        if isinstance(error, requests.ConnectTimeout):
            raise Definite("not sent: connecting timed out") from error
        raise Indefinite(f"no usable answer: {name_error(error)}") from error
    except exceptions.ACLPermissionDenied as error:
        raise Denied(_shorten(error)) from error
    except exceptions.ConsulException as error:
        rolled_back = str(error).startswith("409 ")  # a transaction whose check failed
        raise Definite(_shorten(error)) if rolled_back else Indefinite(_shorten(error)) from error


def _shorten(error: Exception) -> str:
    return " ".join(str(error).split())[:MAX_ERROR_CHARS]


def get_run_folder(access: Access, run_id: str = "") -> str:
    """Return the prefix of a run's keys, by default of the current one. It is also the name of the run's sessions."""
    return f"{access.connection_options.get('folder', '')}{ROOT}{run_id or access.site.run_id}/"


async def use_agent(access: Access, action: Callable[[Any], T]) -> T:
    """Call a blocking function with a new client, in a thread."""

    def connect_and_call() -> T:
        agent = connect(access)
        with agent.http.session, translate_errors():
            return action(agent)

    return await call_in_thread(connect_and_call)
