"""Lets Compose resolve the user's files, and adds what its `config` command leaves to `up`."""

from __future__ import annotations

import json
import re
import tempfile
from collections.abc import Collection, Sequence
from pathlib import Path

import yaml
from msgspec.structs import replace

from splitbrain.harness.clusters.docker.compose.limits import check_compose_files
from splitbrain.harness.clusters.docker.compose.model import Model
from splitbrain.harness.clusters.docker.compose.program import Compose, quote_last_words
from splitbrain.harness.clusters.docker.compose.scratch import choose_scratch_options
from splitbrain.harness.clusters.docker.copies.project.discovery import read_variables
from splitbrain.harness.clusters.docker.copies.project.inherited_hooks import drop_inherited_settings
from splitbrain.harness.clusters.docker.copies.project.long_syntax import normalize_model
from splitbrain.harness.clusters.docker.copies.project.passwords import register_file_secrets
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.cluster import Completed
from splitbrain.harness.core.protocols.copies import CopySource

NOTES, SEPARATOR = "x-notes", "x-separator"
ALL_PROFILES = "*"
_UNSET_VARIABLE = re.compile(r'The \\?"?(\w+)\\?"? variable is not set')
_WARNING = re.compile(r"level=warning|^WARN|variable is not set\. Defaulting")


def resolve_model(compose: Compose, source: CopySource) -> Model:
    """Return the original project, with its `name`, and mask its secrets from now on. Raise UsageError if Compose rejects it.

    Under NOTES it has what the user should know, and under SEPARATOR the character with which this Compose joins the names of containers.
    """
    first_file = Path(source.files[0])
    check_compose_files(source.files, source.folder)
    if compose.is_legacy:
        completed = _run_config(compose, source, [])
        model: Model = yaml.safe_load(completed.stdout)
        _complete_legacy_model(model, source)
    else:
        model, completed = _read_current_model(compose, source)
        _check_characters(model)
        if not set(source.profiles) <= _list_profiles(model):
            _check_profiles(source, _run_config(compose, source, ["--profiles"]).stdout.split())
        drop_inherited_settings(model)
        _inline_variables(compose, source, model)
        _drop_empty_configs(model)
    if not model.get("services"):
        raise UsageError(
            f"{first_file} has no service to start", "nothing was started", "if its services have profiles, add --profile NAME"
        )
    normalize_model(model, Path(source.folder))
    register_file_secrets(model, source)
    _check_dependencies(model)
    _check_required_values(model, _list_unset_variables(completed), source)
    model[NOTES] = _describe_unset_variables(completed)
    model[SEPARATOR] = "_" if compose.is_legacy else "-"
    return model


def _read_current_model(compose: Compose, source: CopySource, more_files: Sequence[str] = ()) -> tuple[Model, Completed]:
    """Return what Compose 2 or later prints. JSON is preferred, since its YAML has a later version than PyYAML's."""
    try:
        completed = _run_config(compose, source, ["--format", "json"], more_files)
    except UsageError as error:
        if "MarshalJSON" not in error.seen:  # the file is valid, but Compose cannot print a key of `build.ssh` as JSON
            raise
        completed = _run_config(compose, source, [], more_files)
        return yaml.safe_load(completed.stdout), completed
    return json.loads(completed.stdout), completed


def _run_config(compose: Compose, source: CopySource, options: Sequence[str], more_files: Sequence[str] = ()) -> Completed:
    completed = compose.read_project(compose.list_options(replace(source, files=(*source.files, *more_files))), options)
    if completed.code:
        raise _explain_rejection(source, completed)
    return completed


def _explain_rejection(source: CopySource, completed: Completed) -> UsageError:
    register_file_secrets({"services": {}}, source)  # Compose may quote a value
    lines = [line for line in completed.stderr.splitlines() if line.strip() and not _WARNING.search(line)]
    if "Traceback (most recent call last):" in lines:  # Compose 1 crashes on some files
        lines = lines[-1:]
    words = quote_last_words(Completed(completed.code, "", "\n".join(lines)))
    env_file = source.variable_files[-1]
    hint = "correct it until `docker compose config` accepts it"
    if misencoded := _find_misencoded([Path(file) for file in (*source.variable_files, *source.files)]):
        hint = f"save {misencoded} as UTF-8"
    elif unset := _list_unset_variables(completed):
        hint = f"the cause may be a variable without a value: set {', '.join(unset)} in the environment or in {env_file}"
    elif re.search("required variable|mandatory value", words):
        hint = f"set the variable in the environment or in {env_file}"
    return UsageError(f"Compose rejects {', '.join(source.files)}: {words}", "nothing was started", hint)


def _check_characters(model: Model) -> None:
    """Refuse a project in which Compose has silently replaced the bytes of a variable that are not UTF-8."""
    for name, service in model.get("services", {}).items():
        for key, value in service.items():
            if "\N{REPLACEMENT CHARACTER}" in json.dumps(value, ensure_ascii=False):
                problem = f"in {name}, `{key}` has a character that Compose could not read"
                raise UsageError(problem, "nothing was started", "save each `env_file` and .env as UTF-8")


def _find_misencoded(files: Sequence[Path]) -> Path | None:
    for file in files:
        try:
            if "\0" in file.read_text(encoding="utf-8"):  # UTF-16 without a byte order mark
                return file
        except UnicodeDecodeError:
            return file
        except OSError:  # Compose has said so, if it needs the file
            continue
    return None


def _list_unset_variables(completed: Completed) -> list[str]:
    return sorted(set(_UNSET_VARIABLE.findall(completed.stderr)))


def _describe_unset_variables(completed: Completed) -> list[str]:
    unset = _list_unset_variables(completed)
    return [f"Compose uses a blank string for variables that are not set: {', '.join(unset)}"] if unset else []


def _list_profiles(model: Model) -> set[str]:
    return {name for service in model.get("services", {}).values() for name in service.get("profiles", ())}


def _check_profiles(source: CopySource, known: Collection[str]) -> None:
    """Refuse a misspelt profile, which Compose would ignore."""
    if unknown := sorted(set(source.profiles) - {ALL_PROFILES, *known}):
        hint = f"its profiles are {', '.join(sorted(known))}" if known else "leave out --profile: it has no profiles"
        raise UsageError(f"{source.files[0]} has no profile {', '.join(unknown)}", "nothing was started", hint)


def _check_dependencies(model: Model) -> None:
    for name, service in model["services"].items():
        for other, dependency in list(service.get("depends_on", {}).items()):
            if other in model["services"]:
                continue
            if dependency.get("required", True):
                raise UsageError(f"{name} depends on {other}, whose profile is not enabled", "nothing was started", "add it with --profile")
            del service["depends_on"][other]


def _check_required_values(model: Model, unset: Sequence[str], source: CopySource) -> None:
    """Refuse blank values that Compose 1 notices only in `up`."""
    hint = f"set {', '.join(unset)} in the environment or in {source.variable_files[-1]}" if unset else "give it one"
    for name, service in model["services"].items():
        if not any(service.get(key) for key in ("image", "build", "provider")):
            raise UsageError(f"{name} has no image", "nothing was started", hint)
        if any(mount["type"] == "bind" and not mount.get("source") for mount in service.get("volumes", ())):
            raise UsageError(f"a bind mount of {name} has no source", "nothing was started", hint)


def _complete_legacy_model(model: Model, source: CopySource) -> None:
    """Name the project and apply the profiles, as Compose 1 does only in `up`."""
    settings = read_variables(["COMPOSE_PROJECT_NAME", "COMPOSE_PROFILES"], source.folder, source.env_files)
    name = settings["COMPOSE_PROJECT_NAME"] or Path(source.folder).name or "default"
    model["name"] = re.sub(r"[^-_a-z0-9]", "", name.lower())
    _check_profiles(source, _list_profiles(model))
    enabled = set(source.profiles or settings["COMPOSE_PROFILES"].split(","))
    if ALL_PROFILES in enabled:
        return
    for name, service in list(model["services"].items()):
        if service.get("profiles") and enabled.isdisjoint(service["profiles"]):
            del model["services"][name]


def _inline_variables(compose: Compose, source: CopySource, model: Model) -> None:
    """Turn secrets and configs that come from variables into configs with `content`, since the copy starts without the user's `.env`."""
    definitions = [*model.get("secrets", {}).values(), *model.get("configs", {}).values()]
    variables = {definition["environment"] for definition in definitions if "environment" in definition}
    if not variables:
        return
    with tempfile.NamedTemporaryFile("w", suffix=".json", **choose_scratch_options()) as question:
        json.dump({"x-values": {name: f"${{{name}?}}" for name in variables}}, question)
        question.flush()
        answer, _ = _read_current_model(compose, source, [question.name])
    values = answer["x-values"]
    for secret in model.get("secrets", {}).values():
        if "environment" in secret:  # for builds; `images.py` takes it out again
            secret["content"] = values[secret["environment"]]
    configs = model.setdefault("configs", {})
    for config in configs.values():
        if "environment" in config:
            config["content"] = values[config.pop("environment")]
    for service in model["services"].values():
        for use in list(service.get("secrets", ())):
            if variable := model["secrets"][use["source"]].get("environment"):
                key = f"sb-secret-{use['source']}"
                configs[key] = {"content": values[variable]}
                target = Path("/run/secrets", use.get("target", use["source"]))
                service["secrets"].remove(use)
                service.setdefault("configs", []).append({**use, "source": key, "target": str(target)})


def _drop_empty_configs(model: Model) -> None:
    """Create no file for an empty variable, as in the original. For `content: ""`, Compose would mount the current folder."""
    empty = {key for key, config in model.get("configs", {}).items() if config.get("content") == ""}
    for key in empty:
        del model["configs"][key]
    for service in model.get("services", {}).values():
        if "configs" in service:
            service["configs"] = [use for use in service["configs"] if use["source"] not in empty]
