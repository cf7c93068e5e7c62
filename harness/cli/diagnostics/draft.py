"""Writes a draft target for an unknown system, with its name, program, port and login filled in, and methods to complete.

The containers already reveal half of what a target needs. The draft is for the program that most of the listening containers run.
"""

from __future__ import annotations

import os.path
import re
from collections import Counter
from collections.abc import Iterable
from pathlib import Path

from splitbrain.harness.cli.diagnostics.client_ports import rank_client_ports
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.containers import Container

MAX_LOGIN_VARIABLES = 3
RESERVED_NAMES = ("Client", "None", "True", "False")
USER_VARIABLE = re.compile(r"\w*(USER|USERNAME|ACCESS_KEY_ID|ACCESS_KEY)(?<!SECRET_ACCESS_KEY)", re.ASCII)
PASSWORD_VARIABLE = re.compile(r"\w*(PASSWORD|PASS|SECRET|SECRET_KEY|SECRET_ACCESS_KEY|TOKEN)", re.ASCII)
DRAFT_TEMPLATE = '''"""{name}, as a target. Fill in the parts marked with ... (docs/guides/write-a-target.md); delete the rest.

All methods block, and run in threads. With an asyncio library, write them as `async def`.
"""

import contextlib
import socket
from concurrent.futures import ThreadPoolExecutor

import splitbrain as sb

PROGRAM, PORT = {program!r}, {port}
USER_VARIABLES, PASSWORD_VARIABLES = {users!r}, {passwords!r}  # where its containers have the login


class Client:
    """One connection to one node. Use your system's own library, with its retries switched off."""

    errors = sb.ErrorTable((ConnectionRefusedError,))  # errors that prove that an operation had no effect; others are indeterminate

    def __init__(self, access):
        self.access, self.connection = access, None
        self.prefix = access.site.run_id + "-"  # keys begin with it already; put it into the names of tables, buckets or indexes too

    def open(self):
        # ... connect with the library, and log in with self.access.connection_options["user"] and ["password"]
        address = self.access.endpoint(self.access.node.port("client", PORT))
        self.connection = socket.create_connection(address, self.access.timeout_s)

    def close(self):
        if self.connection is not None:
            self.connection.close()

    # The workload set. Raise sb.Definite only if the request certainly had no effect: never after a timeout.

    def add(self, name, element, ext=None):
        raise sb.Definite("not implemented: add the element to the named set")  # ...

    def elements(self, name, ext=None):
        raise sb.Definite("not implemented: return all elements of the named set")  # ...

    # The workload register.

    def read(self, key, ext=None):
        raise sb.Definite("not implemented: return the key's value, or None")  # ...

    def write(self, key, value, ext=None):
        raise sb.Definite("not implemented: write the key")  # ...

    def cas(self, key, old, new, ext=None):
        raise sb.Definite("not implemented: write `new` and return True if the value is `old`, else return False")  # ...


@contextlib.contextmanager
def connect(access):
    with contextlib.closing(Client(access)) as client:
        client.open()
        yield client


class {name}(sb.Target):
    """{name}."""

    name, title = {lower!r}, PROGRAM
    workloads = ("set", "register")
    workload_options = {{"register": {{"cas": True}}}}
    ports = {{"client": PORT}}
    url_schemes = ({scheme!r},)  # splitbrain run THIS_FILE {scheme}://USER:PASSWORD@HOST:PORT; override read_url for a path or parameters
    failover_s = 5.0  # ... how long an election takes; without a leader, set elections = False
    options = {{
        "user": sb.Option("", "user name"),
        "password": sb.Option("", "password, as env:NAME", secret=True),
        "image": sb.Option("", "Docker image from which a run starts its own nodes"),
    }}
    # ... runs expect the workload's strongest model. If the manual promises less, say so:
    # promises = (sb.Promise(sb.OBJECTS, "sequential", "URL of the manual", "what it says"),)

    def client_class(self):
        return Client

    # A system that is running.

    @classmethod
    def recognise(cls, container):
        if not container.process(PROGRAM):
            return None
        variables = {{"user": USER_VARIABLES, "password": PASSWORD_VARIABLES}}
        login = {{option: next(filter(None, map(container.env.get, names)), "") for option, names in variables.items()}}
        return sb.Instance(PROGRAM, options=login)

    def survey(self, site):
        # ... change nothing here. Raise sb.UsageError for a refused login; add failover_s and holds from the system's settings
        endangered_by = {{sb.Consequence.ENDS_PROCESS: "its data may be only in memory"}}  # remove this if the data survives a kill
        return sb.Survey(roles=dict.fromkeys(self.primaries(site), "primary"), endangered_by=endangered_by)

    def ready(self, access):
        with connect(access):
            return None  # ... an open port is not enough: send a request that only a ready node can answer, or return the reason

    def is_primary(self, access):
        with connect(access):
            return False  # ... whether this node claims to be primary now

    def primaries(self, site):
        with ThreadPoolExecutor() as pool:  # all at once, since a paused node does not answer
            answers = {{node.name: pool.submit(self.is_primary, self.access(node, site, timeout_s=0.5)) for node in site.nodes}}
        return [name for name, answer in answers.items() if not answer.exception() and answer.result()]

    def in_sync(self, access):
        raise NotImplementedError("return None if this node has all acknowledged data, else what it lacks")  # ...

    # The run's data.

    def set_up(self, site):
        pass  # ... create a table, bucket or index whose name has site.run_id; this is retried, so it must be safe to repeat

    def list_writes(self, prefix):
        return [f"keys that begin with {{prefix}}"]  # ... shown before a run by URL

    def tidy(self, site, prefix):
        raise NotImplementedError("tidy must remove everything that has this prefix, and return how many things that were")  # ...

    # Nodes that a run starts.

    def recipe(self):
        # ... without an image: sb.Recipe(apt=("PACKAGE",), binaries=(PROGRAM,)), or conda=("PACKAGE=VERSION",) from conda-forge
        return sb.Recipe(image=self.opt["image"]) if self.opt["image"] else None

    def service(self, node, site):
        # ... add its arguments: bind site.listen(node), keep the data in site.data(node), name peers by site.address(peer)
        return sb.Service([site.program(PROGRAM)])

    def form_cluster(self, site):
        pass  # ... join the started nodes, if they need a command for that; retried like set_up
'''


def render_draft(containers: Iterable[Container]) -> str:
    """Return the text of the draft. Raise UsageError if no container listens on a port."""
    listening = [(os.path.basename(each.processes[0][0]), each) for each in containers if each.ports and any(each.processes[:1])]
    if not listening:
        message = "no container of an unknown system listens on a port, so there is nothing to write a target for"
        raise UsageError(message, way_out="`splitbrain look` without --write lists the detected systems and the other containers")
    program = Counter(program for program, _ in listening).most_common(1)[0][0]
    members = [each for each_program, each in listening if each_program == program]
    container = members[0]
    words = re.findall(r"[A-Za-z0-9]+", program) or ["system"]
    name = "".join(word.capitalize() for word in words)
    name = name if name[0].isalpha() and name not in RESERVED_NAMES else f"System{name}"
    # Only the names of variables are written, never their values.
    users, passwords = ([*filter(kind.fullmatch, container.env)][:MAX_LOGIN_VARIABLES] for kind in (USER_VARIABLE, PASSWORD_VARIABLE))
    names = {"name": name, "lower": "_".join(words).lower(), "scheme": name.lower(), "program": program}
    return DRAFT_TEMPLATE.format(**names, port=rank_client_ports(container, members)[0], users=users, passwords=passwords)


def write_draft(path: Path, containers: Iterable[Container]) -> None:
    """Write the draft to a new file. Raise UsageError if the file exists or cannot be written."""
    write_new_file(path, render_draft(containers))


def write_new_file(path: Path, text: str) -> None:
    """Write a file that must not exist yet. Raise UsageError if it does, or cannot be written."""
    try:
        with path.open("x", encoding="utf-8") as file:
            file.write(text)
    except FileExistsError as error:
        raise UsageError(f"{path} already exists", "it was not changed", "name a new file") from error
    except OSError as error:
        raise UsageError(f"{path} cannot be written: {error.strerror}", way_out="choose a file in a writable folder") from error
