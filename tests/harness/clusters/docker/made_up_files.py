"""An Engine that hands out the files of one container."""

import base64
import io
import itertools
import json
import tarfile

import requests

_ticks = itertools.count()


def answer_stat(status, code=200):
    """Return the Engine's response to a question about a path."""
    response = requests.Response()
    response.status_code, response.raw = code, io.BytesIO()
    response.headers["X-Docker-Container-Path-Stat"] = base64.b64encode(json.dumps(status).encode())
    return response


class FileEngine:
    """`links` has the resolved target of each symbolic link. `fetched` lists the paths whose content was asked for."""

    base_url, api_version, timeout = "http+docker://localhost", "1.41", 1

    def __init__(self, files, links=None):
        self.api, self.fetched = self, []
        self._files, self._links = {}, links or {}
        for path, content in files.items():
            self.write(path, content)

    def write(self, path, content):
        self._files[path] = content, next(_ticks)

    def head(self, url, params, timeout):
        path = params["path"]
        content, mtime = self._files.get(path, (b"", 0))
        status = {"size": len(content), "mtime": mtime, "linkTarget": self._links.get(path, "")}
        return answer_stat(status, 200 if path in self._files | self._links else 404)

    def get_archive(self, container, path):
        self.fetched.append(path)
        content, _ = self._files[path]
        entry, buffer = tarfile.TarInfo("file"), io.BytesIO()
        entry.size = len(content)
        with tarfile.open(fileobj=buffer, mode="w") as tar:
            tar.addfile(entry, io.BytesIO(content))
        return [buffer.getvalue()], {}
