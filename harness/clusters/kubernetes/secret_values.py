"""Finds what a pod gets from Secrets, whatever its variables and files are called."""

from __future__ import annotations

import json
import posixpath
from collections.abc import Iterator

from splitbrain.harness.clusters.attached.facts import describe_settings
from splitbrain.harness.clusters.kubernetes.declared import DataReader, list_secret_values
from splitbrain.harness.clusters.kubernetes.kubectl import Kubectl
from splitbrain.harness.clusters.kubernetes.pods import JsonObject, Pod
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.core.secrets.private_values import list_tokens
from splitbrain.harness.core.secrets.secret_search import MAX_FILE_BYTES, Settings

# $1 is a mounted file or folder. Each of its files is printed as its path and its text, each followed by a zero byte.
READ_SCRIPT = f"""for file in "$1" "$1"/* "$1"/*/*; do
  [ -f "$file" ] && printf '%s\\0' "$file" && head -c {MAX_FILE_BYTES} "$file" | tr -d '\\0' && printf '\\0'
done
exit 0"""


def describe_secrets(kubectl: Kubectl, reader: DataReader, pod: Pod, spec: JsonObject, facts: Container) -> Iterator[Settings]:
    """Describe a container for the search for secrets. The right to read Secrets is needed only if its image has no shell."""
    yield describe_settings(facts, list_secret_values(spec, facts.env))
    # The spec does not name the variables of `envFrom`, so any value that it does not spell out may be from the Secret.
    if any("secretRef" in source for source in spec.get("envFrom") or ()):
        yield Settings(variables=facts.env, public=set(list_tokens(json.dumps(pod.raw, ensure_ascii=False))))
    for path, names in _list_secret_mounts(pod, spec):
        done = kubectl.attempt("exec", pod.name, "-c", spec["name"], "--", "sh", "-c", READ_SCRIPT, "sh", path)
        if done.code:
            files = [(key, text) for name in names for key, text in reader.read("secret", name).items()]
        else:
            fields = done.stdout.split("\0")
            files = list(zip(fields[::2], fields[1::2], strict=False))
        for file, text in files:
            if "\N{REPLACEMENT CHARACTER}" not in text:  # binary data is not logged
                yield Settings(variables={posixpath.basename(file): text.strip()}, public=frozenset())


def _list_secret_mounts(pod: Pod, spec: JsonObject) -> Iterator[tuple[str, list[str]]]:
    """Yield the path of each mount that has Secrets, with their names."""
    volumes = {each["name"]: each for each in pod.spec.get("volumes") or ()}
    for mount in spec.get("volumeMounts") or ():
        volume = volumes.get(mount["name"], {})
        sources = [holder["secret"] for holder in (volume, *((volume.get("projected") or {}).get("sources") or ())) if "secret" in holder]
        if sources:
            yield mount["mountPath"], [source.get("secretName") or source.get("name", "") for source in sources]
