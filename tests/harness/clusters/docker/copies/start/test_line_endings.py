"""A service that fails because of a script's line endings is told so."""

import io
import posixpath
import tarfile
from types import SimpleNamespace

import pytest
from docker.errors import NotFound

from splitbrain.harness.clusters.docker.copies.start import evidence
from splitbrain.harness.clusters.docker.copies.start.line_endings import describe_crlf_scripts

CRLF, LF = b"#!/bin/bash\r\necho\r\n", b"#!/bin/bash\necho 'a\r\n'\n"


def make_engine(files):
    def get_archive(container, path):
        found = next((name for name in files if path in (name, posixpath.dirname(name))), None)
        if found is None:
            raise NotFound(path)
        archive, member = io.BytesIO(), tarfile.TarInfo(posixpath.relpath(found, posixpath.dirname(path)))
        member.size = len(files[found])
        with tarfile.open(fileobj=archive, mode="w") as tar:
            tar.addfile(member, io.BytesIO(files[found]))
        return (chunk for chunk in [archive.getvalue()]), {"size": member.size}

    return SimpleNamespace(api=SimpleNamespace(get_archive=get_archive))


def describe(files, program, log):
    clauses = describe_crlf_scripts(make_engine(files), {"Id": "c", "Path": program, "Config": {"WorkingDir": "/app"}}, log)
    return [clause.split()[0] for clause in clauses]


@pytest.mark.parametrize(
    ("files", "program", "log", "named"),
    [
        ({"/start": CRLF}, "/start", ["exec /start: no such file or directory"], ["/start"]),
        ({"/app/run.sh": CRLF}, "./run.sh", ["exec ./run.sh: no such file or directory"], ["/app/run.sh"]),
        ({"/init/a.sh": CRLF, "/entry.sh": LF}, "/entry.sh", ["/entry.sh: line 9: /init/a.sh: cannot execute"], ["/init/a.sh"]),
        ({"/init/a.sh": CRLF}, "postgres", ["FATAL: lock file exists"], []),
        ({"/server": b"\x7fELF\r\n"}, "/server", [], []),
        ({"/app/server/build": CRLF}, "server", [], []),
    ],
)
def test_only_a_script_that_was_run_and_has_crlf_is_named(files, program, log, named):
    assert describe(files, program, log) == named


def test_the_script_is_named_after_the_failed_containers_log(monkeypatch):
    engine = make_engine({"/init/a.sh": CRLF})
    engine.api.logs = lambda container, tail: b"/init/a.sh: required file not found\n"
    monkeypatch.setattr(evidence, "register_container_secrets", lambda *_: None)
    monkeypatch.setattr(evidence, "_read_log_files", lambda *_: {})
    quote, cause = evidence.quote_logs(engine, {"Id": "c", "Path": "/entry", "Config": {}})
    assert "required file not found" in quote and cause.startswith("/init/a.sh has Windows line endings")
