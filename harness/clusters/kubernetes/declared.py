"""Works out a container's environment, command and files from its pod's spec, for images that have no shell to ask.

Secrets and ConfigMaps are read only if such a container refers to them, and only into memory. One that cannot be read counts as empty: the
target then says which password is missing.
"""

from __future__ import annotations

import base64
import contextlib
import posixpath
import re
from collections.abc import Iterator, Mapping

from splitbrain.harness.clusters.kubernetes.kubectl import Kubectl, KubectlError
from splitbrain.harness.clusters.kubernetes.pods import JsonObject, Pod
from splitbrain.harness.core.protocols.server_programs import list_server_programs

REFERENCE = re.compile(r"\$\$|\$\(([^)]+)\)")
METADATA_FIELD = re.compile(r"metadata\.(labels|annotations)\['(.+)'\]")
PUBLIC_NAME = re.compile(r"(USER(NAME)?|DB|DATABASE|NAME|HOST|PORT)$", re.IGNORECASE)  # kept in Secrets too, but logs need them


class DataReader:
    """Reads and caches the Secrets and ConfigMaps of a namespace."""

    def __init__(self, kubectl: Kubectl) -> None:
        self._kubectl = kubectl
        self._cache: dict[tuple[str, str], Mapping[str, str]] = {}

    def read(self, kind: str, name: str) -> Mapping[str, str]:
        """Return key -> text of a "secret" or "configmap", or {} if it is missing or forbidden."""
        if (kind, name) not in self._cache:
            try:
                data = self._kubectl.read_json("get", f"{kind}/{name}").get("data") or {}
            except KubectlError as error:
                if error.reason not in ("NotFound", "Forbidden"):
                    raise
                data = {}
            self._cache[kind, name] = dict(_decode_secret(data)) if kind == "secret" else data
        return self._cache[kind, name]


def _decode_secret(data: Mapping[str, str]) -> Iterator[tuple[str, str]]:
    for key, encoded in data.items():
        with contextlib.suppress(ValueError):  # binary data is no password
            yield key, base64.b64decode(encoded).decode()


def expand_references(text: str, env: Mapping[str, str]) -> str:
    """Replace $(NAME) as the kubelet does: an unknown name stays as it is, and $$ is a dollar sign."""
    return REFERENCE.sub(lambda match: env.get(match[1], match[0]) if match[1] else "$", text)


def resolve_environment(pod: Pod, container: JsonObject, reader: DataReader) -> dict[str, str]:
    """Return the variables that the spec gives a container: `envFrom` first, then `env` in its order."""
    env: dict[str, str] = {}
    for source in container.get("envFrom") or ():
        for field, kind in (("configMapRef", "configmap"), ("secretRef", "secret")):
            if field in source:
                env |= {source.get("prefix", "") + key: text for key, text in reader.read(kind, source[field]["name"]).items()}
    for variable in container.get("env") or ():
        source = variable.get("valueFrom")
        value = _resolve_source(pod, source, reader) if source else expand_references(variable.get("value", ""), env)
        if value is not None:
            env[variable["name"]] = value
    return env


def list_secret_values(container: JsonObject, env: Mapping[str, str]) -> list[str]:
    """Return the values in `env` that the container's spec takes from a Secret by key, whatever the variables are called."""
    names = [variable["name"] for variable in container.get("env") or () if "secretKeyRef" in (variable.get("valueFrom") or {})]
    return [env[name] for name in names if name in env and not PUBLIC_NAME.search(name)]


def _resolve_source(pod: Pod, source: JsonObject, reader: DataReader) -> str | None:
    """Return the value of a `valueFrom`, or None if it is unknown."""
    for field, kind in (("configMapKeyRef", "configmap"), ("secretKeyRef", "secret")):
        if field in source:
            return reader.read(kind, source[field]["name"]).get(source[field]["key"])
    path = str((source.get("fieldRef") or {}).get("fieldPath", ""))
    if match := METADATA_FIELD.fullmatch(path):
        return (pod.labels if match[1] == "labels" else pod.annotations).get(match[2], "")
    section, _, field = path.partition(".")
    value = (pod.raw.get(section) or {}).get(field)
    return value if isinstance(value, str) else None


def expand_command(container: JsonObject, env: Mapping[str, str]) -> tuple[str, ...]:
    """Return `command` and `args` as one list. The API does not show an image's entry point, so that is guessed from the image's name."""
    command, args = ([expand_references(word, env) for word in container.get(field) or ()] for field in ("command", "args"))
    if not command and not (args and args[0].startswith("/")):
        image = re.split("[:@]", posixpath.basename(container.get("image", "")))[0]
        command = [next((program.images[image] for program in list_server_programs() if image in program.images), image)]
    return (*command, *args)


def read_mounted_file(pod: Pod, container: JsonObject, reader: DataReader, path: str, max_bytes: int) -> str | None:
    """Return the text of a file that is mounted from a Secret or ConfigMap, or None."""
    volumes = {each["name"]: each for each in pod.spec.get("volumes") or ()}
    for mount in container.get("volumeMounts") or ():
        if not f"{path}/".startswith(mount["mountPath"].rstrip("/") + "/"):
            continue
        relative = posixpath.normpath(posixpath.join(mount.get("subPath", ""), posixpath.relpath(path, mount["mountPath"])))
        volume = volumes.get(mount["name"], {})
        for holder in (volume, *((volume.get("projected") or {}).get("sources") or ())):
            for field, kind in (("configMap", "configmap"), ("secret", "secret")):
                if source := holder.get(field):
                    keys = {item["path"]: item["key"] for item in source.get("items") or ()} or {relative: relative}
                    text = reader.read(kind, source.get("secretName") or source["name"]).get(keys.get(relative, ""))
                    if text is not None and len(text) <= max_bytes:
                        return text
    return None
