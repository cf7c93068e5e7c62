"""What `run`, `look` and `heal` do with connection URLs."""

from __future__ import annotations

import asyncio
import re
import shlex
from collections.abc import Collection, Sequence

import msgspec

from splitbrain.harness.cli.options import parse_key_values
from splitbrain.harness.clusters.attached.lasting_data import list_lasting_data
from splitbrain.harness.clusters.attached.records import Record, delete_record, list_records
from splitbrain.harness.clusters.url.session import (
    confirm,
    describe_dead_run,
    describe_unapplied,
    inspect_servers,
    list_places,
    run_preflight,
)
from splitbrain.harness.clusters.url.site import UrlSite
from splitbrain.harness.core.decisions.target_loading import find_target_for_url, format_target_options
from splitbrain.harness.core.error_words import explain_error
from splitbrain.harness.core.errors import SetupError, UsageError, is_denied
from splitbrain.harness.core.protocols.isolation import ISOLATION_TABLE_NOTE, MeasuresIsolation
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.settings import defaults
from splitbrain.harness.core.settings.durations import name_limit_option
from splitbrain.harness.core.settings.url_dialects import KEYWORD_START
from splitbrain.harness.core.settings.urls import URL_CLUSTER, URL_HINT, is_url, normalize_url, parse_url
from splitbrain.harness.core.util.formatting import escape_line, format_count
from splitbrain.harness.core.util.hangup import ignore_hangup
from splitbrain.harness.core.util.user_code import call_hook
from splitbrain.harness.store.admission import Admission
from splitbrain.harness.store.plan import Plan, check_attach
from splitbrain.harness.store.resolve import list_supported_workloads, make_target

DEFAULT_SCHEDULE = "by-url"
NO_RECORD = "has no record here: it may be in progress elsewhere, have used --keep-data, or be your own data with a similar name"
DENIED_HINT = "; give the URL of a user with more privileges"
MIN_CLIENTS = 6  # two clients of a single server seldom conflict
DEFAULT_RATE = 50.0  # operations per second


def split_urls(target: str, more: Sequence[str]) -> tuple[str, list[str]]:
    """Split a command's arguments into the target, if one is named, and the URLs. Raise UsageError for a malformed URL."""
    target, urls = ("", [target, *more]) if is_url(target) else (target, list(more))
    if urls and not any(map(is_url, urls)):
        raise UsageError(f"unexpected argument {urls[0]!r}", way_out="only connection URLs may follow the target; see --help")
    if not all(map(is_url, urls)):  # it is not quoted: it may be a part of a password
        raise UsageError("an argument beside the URL is not a URL", way_out=f"put the URL in quotes, and {URL_HINT}")
    if len(urls) > 1 and any(KEYWORD_START.match(url) and len(url.split()) == 1 for url in urls):
        raise UsageError("the connection string is split into several arguments", way_out='put it in quotes: "host=HOST dbname=DATABASE"')
    # NATS clients take several URLs in one string.
    urls = [each for url in map(normalize_url, urls) for each in ([url] if "?" in url else re.split(r",(?=(?:nats|tls)://)", url))]
    for url in urls:
        parse_url(url)
    return target, urls


def load_url_target(plan: Plan) -> Target:
    """Choose the plan's target by its first URL unless it has one, and construct it."""
    check_attach(plan)
    if plan.ssh_hosts:
        raise UsageError("a URL and --ssh-hosts cannot be combined", way_out="give one of them")
    plan.target = plan.target or find_target_for_url(plan.urls[0])
    return make_target(plan)


def complete_url_plan(plan: Plan, explicit: Collection[str], from_file: bool) -> None:
    """Fill in the target and the cluster and, unless the plan comes from a file, the defaults that differ for URLs."""
    if unfit := [name for name in ("cluster", "nodes", "keep") if name in explicit]:
        raise UsageError(f"--{unfit[0]} does not apply to a URL, whose servers are already running", way_out="leave it out")
    target = load_url_target(plan)
    plan.cluster, plan.nodes = URL_CLUSTER, len(target.run_facts.servers)
    if plan.nemesis == [defaults.NO_FAULTS]:
        plan.nemesis = []
    elif plan.nemesis in (["default"], ["all"]) or not (plan.nemesis or plan.schedule or from_file):
        plan.nemesis, plan.schedule = [], plan.schedule or DEFAULT_SCHEDULE
    if not from_file and "concurrency" not in explicit:
        plan.concurrency = str(plan.nodes * max(2, -(-MIN_CLIENTS // plan.nodes)))
        plan.admission = Admission(may_reduce_clients=True)
    if not from_file and "rate" not in explicit:
        plan.rate = DEFAULT_RATE


def _find_replica_reads(target: Target) -> list[str]:
    """Return the option that sends reads to the replicas, if there are any and they get none."""
    choices = target.options["reads"].choices if "reads" in target.options else ()
    choice = next((each for each in choices if each in ("any", "own")), None)
    return ["-o", f"reads={choice}"] if len(target.run_facts.servers) > 1 and choice and target.opt["reads"] == "primary" else []


def look_at_urls(plan: Plan, as_json: bool) -> int:
    """Print what the URLs lead to, and the command that tests it. Nothing is written."""
    from splitbrain.harness.run.preparation.survey import NodeRow, ProjectReport, SystemReport

    named = [plan.target] if plan.target else []
    target = load_url_target(plan)
    survey = asyncio.run(run_preflight(target))
    rows = [
        NodeRow(node.name, node.label, survey.roles.get(node.name, ""), survey.versions.get(node.name, ""))
        for node in UrlSite(target).nodes
    ]
    words = ["splitbrain", "run", *named, *plan.attach.urls, *format_target_options(type(target), plan.target_options)]
    words += [word for name, limit in plan.limits.items() for word in (name_limit_option(name), limit)]
    command = shlex.join([*words, *_find_replica_reads(target), "--time-limit", f"{plan.time_limit:g}"])
    workloads = list(dict.fromkeys([*target.workloads, *list_supported_workloads(target.client_class())]))
    system = SystemReport(plan.target, target.name, rows, workloads, schedule=DEFAULT_SCHEDULE, holds=survey.holds, command=command)
    system.warnings, system.answered = list(survey.warnings), True
    system.set_writes(target, survey)
    if as_json:
        print(msgspec.json.encode(ProjectReport([system], {}, ["clients", "delay", "reset"])).decode())
        return 0
    lines = [
        " ".join([target.name, *sorted(set(survey.versions.values()))]),
        *(f"{row.name}  {row.role or 'node'}" for row in rows),
        *([f"it holds {survey.holds}"] if survey.holds else []),
        f"workloads: {', '.join(workloads)}",
        "faults: only on the clients' side (lost answers, resets, delay, cut-off clients), and your own commands in a schedule",
        *system.describe_writes(),
        *describe_unapplied(target),
        *([ISOLATION_TABLE_NOTE] if isinstance(target, MeasuresIsolation) else []),
        *(f"warning: {text}" for text in survey.warnings),
        *(["the command omits the URL's credentials: add them again"] if list(plan.attach.urls) != plan.urls else []),
    ]
    print(*map(escape_line, [*lines, "", f"  {command}"]), sep="\n")
    return 0


def heal_urls(arguments: Sequence[str], options: list[str], ssh_hosts: list[str], include_running: bool, confirmed: bool) -> int:
    """Remove the data of killed runs from the servers. Return 0 if nothing is left, and otherwise 1."""
    target, urls = split_urls(arguments[0], arguments[1:]) if arguments else ("", [])
    if not urls:
        raise UsageError("`heal` takes a target or options only together with a URL", way_out="splitbrain heal, or splitbrain heal URL")
    plan = Plan(target, urls=urls, target_options=parse_key_values(options, "-o"), ssh_hosts=ssh_hosts)
    return asyncio.run(_heal(load_url_target(plan), include_running, confirmed))


async def _heal(target: Target, include_running: bool, confirmed: bool) -> int:
    await inspect_servers(target)
    try:
        found = await call_hook(target.find_runs, UrlSite(target))
    except Exception as error:  # the target's code may fail in any way
        raise SetupError(f"the runs' data cannot be listed: {explain_error(error)}", "nothing was removed", "try again") from error
    records, places = {record.run_id: record for record in list_records()}, set(list_places(target))
    run_ids = sorted({*found, *(run_id for run_id, record in records.items() if places & set(record.places))})
    # Removing the data of a run in progress would make its system seem to lose writes. Only a run's own machine knows that it has ended.
    dead = [run_id for run_id in run_ids if include_running or (run_id in records and not records[run_id].is_alive)]
    if dead:
        # Without a record, only the name suggests that a run wrote it, and a user's splitbrain_202401 has such a name too.
        unknown = ", ".join(run_id for run_id in dead if run_id not in records)
        risk = unknown and f"the data named after {unknown} has no record here and may be your own"
        live = [f"run {each} is in progress, and will seem to lose writes" for each in dead if each in records and records[each].is_alive]
        writes = [each for run_id in dead for each in target.list_writes(f"{run_id}-")]
        risk = risk or next(iter(live), "")
        confirm(target, "this removes:", [*writes, *live], confirmed or not risk, risk)  # a dead run's own data needs no new consent
    with ignore_hangup():
        problems = [await _remove_run(target, run_id) for run_id in dead]
    left = [*filter(None, problems), *(each.says for each in list_lasting_data() if places.intersection(each.places))]
    for run_id in (each for each in run_ids if each not in dead):
        left.append(f"run {run_id} {'is in progress' if run_id in records else NO_RECORD}; --all removes its data too")
    nearby = [each for each in records.values() if not each.is_alive and each.run_id not in run_ids and _is_nearby(each, target)]
    removed = f"removed the data of {format_count(problems.count(''), 'run')}; " if "" in problems else ""
    state = f"the data of {format_count(len(left), 'run')} is left" if left else "nothing is left"
    summary = removed + state + (f" in {', '.join(list_places(target))}" if nearby else "")
    print(*map(escape_line, [*left, *(describe_dead_run(each, f"in {', '.join(each.places)}") for each in nearby), summary]), sep="\n")
    return 1 if left else 0


def _is_nearby(record: Record, target: Target) -> bool:
    """Return whether a run used one of the target's servers or URLs. Options or the environment may have sent its data elsewhere."""

    def list_marks(places: Sequence[str], arguments: Sequence[str]) -> set[str]:
        servers = ((place.partition("/")[0] or place.rpartition("/")[0]).replace("localhost:", "127.0.0.1:") for place in places)
        return {*servers, *(word for word in arguments if "=" not in word.partition("://")[0] and "://" in word)}

    return bool(list_marks(record.places, record.arguments) & list_marks(list_places(target), target.run_facts.url_arguments))


async def _remove_run(target: Target, run_id: str) -> str:
    """Remove a run's data and record, and return why that failed, or "". Unlike at the end of a run, it may take as long as it needs."""
    try:
        await call_hook(target.tidy, UrlSite(target, run_id), f"{run_id}-")
    except Exception as error:  # the target's code may fail in any way
        return f"the data of run {run_id} could not be removed: {explain_error(error)}" + (DENIED_HINT if is_denied(error) else "")
    delete_record(run_id)
    return ""
