"""The variants of the SQL in transaction workloads, and how a run draws them.

Each run uses a random subset, not all of them (swarm testing): a bug that needs two variants to meet is hit more often if few others
compete with them. A variant never changes what a micro-operation means, so the isolation level alone decides what a run is held to.

Source: Groce et al., Swarm Testing, ISSTA 2012.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import Any, ClassVar

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.events.subject import SqlCatalog
from splitbrain.harness.core.generators.rng import Dice
from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.protocols.varied_sql import FIXED, RANDOM, SQL, DrawnSql
from splitbrain.harness.core.settings.options import Option
from splitbrain.targets.sql.statements import Dialect, build_statements

# The first variant of each of these four groups is its default: it is used if a run names none of the group.
LOOKUPS = ("primary-key", "unique-index", "secondary-index", "no-index")  # how a row is found; each gets its own table
READS = ("select", "for-update", "for-share", "predicate-read")
WRITES = ("upsert", "merge", "update-insert", "delete-insert")
KEYS = ("geometric-keys", "zipf-keys", "uniform-keys")  # a run has only one of these
GROUPS = (LOOKUPS, READS, WRITES, KEYS)
EXTRAS = ("several-tables", "partitioned", "savepoints")
VARIANTS = (*LOOKUPS, *READS, *WRITES, *KEYS, *EXTRAS)

EXCLUDED: Mapping[str, Collection[str]] = {  # the workloads that have variants -> those that do not apply
    "list-append": (),
    "rw-register": (),
    "write-skew": KEYS,
    "bank": KEYS,
    "long-fork": (*KEYS, "for-update", "for-share"),  # InnoDB promises a snapshot only to plain SELECTs
    "predicate-g2": (*KEYS, *WRITES, "primary-key", "unique-index", "predicate-read"),  # a unique key would prevent the anomaly
}
ALL, PLAIN = "all", "plain"  # values of the option: every variant; only the defaults
DRAW_SHARE = 0.4  # the probability that a run draws a variant
SQL_OPTION = Option(
    "",
    "SQL of the transaction workloads. random: variants drawn from the seed (the default, except in a plan file); fixed: one table and one "
    "statement per operation; all; plain; or a list such as merge,savepoints",
)


class VariedSql:
    """A mixin for SQL targets that implements `HasVariedSql`."""

    opt: Mapping[str, Any]
    dialect: ClassVar[Dialect]

    async def find_unsupported_variants(self, access: Access) -> Collection[str]:
        """Return the variants that this server lacks, or that would harm it."""
        return ()

    def draw_sql(self, seed: int, workload: str) -> DrawnSql:
        """Resolve the option for this seed and workload. Raise UsageError if it names an unknown variant."""
        text, offered = self.opt[SQL], [variant for variant in VARIANTS if variant != "merge" or self.dialect.merge]
        if text in ("", FIXED):
            return DrawnSql(text)
        usable = [variant for variant in offered if variant not in EXCLUDED.get(workload, ())]
        wanted = draw_variants(seed, usable) if text == RANDOM else _parse_variants(text, offered)
        if workload not in EXCLUDED:
            return DrawnSql("")
        variants = add_defaults(wanted, usable)
        keys = next((variant for variant in variants if variant in KEYS), "")
        return DrawnSql(",".join(variants), {"distribution": keys.removesuffix("-keys")} if keys else {})

    async def prepare_sql(self, access: Access) -> SqlCatalog | None:
        """Leave out the variants that the server lacks, and return the run's SQL, or None if that is fixed."""
        if not (variants := list_variants(self.opt)):
            return None
        if unsupported := set(variants) & set(await self.find_unsupported_variants(access)):
            variants = _remove_variants(variants, unsupported)
            self.opt = {**self.opt, SQL: ",".join(variants)}
        statements = build_statements(self.dialect, variants)
        settings = (f"{name}={self.opt[name]}" for name in ("isolation", "innodb_snapshot_isolation") if self.opt.get(name))
        return SqlCatalog(list(variants), ", ".join(settings), statements.list_schema(), statements.templates)

    def simplify_sql(self) -> Sequence[tuple[str, str]]:
        """Return (description, value of the option) for the plain SQL, and for the current variants without each one of them."""
        if not (variants := list_variants(self.opt)):
            return []
        simpler = {_remove_variants(variants, variants): "plain SQL"}
        for variant in reversed(variants):
            simpler.setdefault(_remove_variants(variants, [variant]), f"SQL without {variant}")
        return [(description, ",".join(fewer)) for fewer, description in simpler.items() if fewer != variants]


def list_variants(options: Mapping[str, Any]) -> tuple[str, ...]:
    """Return the variants of a run whose option has been resolved, or () if its SQL is fixed."""
    named = str(options.get(SQL) or "").split(",")
    return tuple(variant for variant in VARIANTS if variant in named)


def draw_variants(seed: int, usable: Sequence[str]) -> set[str]:
    """Draw a run's variants. Plain SELECTs are always among them, since locking reads alone would hide most anomalies."""
    dice = Dice(seed, -1)  # operations use the positions from 0
    drawn = {variant for variant in usable if variant not in KEYS and dice.random() < DRAW_SHARE} | {READS[0]}
    for group in GROUPS:
        if (choices := [variant for variant in group if variant in usable]) and drawn.isdisjoint(choices):
            drawn.add(dice.choice(choices))
    return drawn


def add_defaults(wanted: Collection[str], usable: Collection[str]) -> tuple[str, ...]:
    """Return the wanted variants that are usable, and the first usable one of each group that has none, in the usual order."""
    chosen = set(wanted) & set(usable)
    for group in GROUPS:
        if chosen.isdisjoint(group):
            chosen.update([variant for variant in group if variant in usable][:1])
    return tuple(variant for variant in VARIANTS if variant in chosen)


def _remove_variants(variants: Collection[str], removed: Collection[str]) -> tuple[str, ...]:
    """Return the variants without some. A group that becomes empty gets its default."""
    is_predicate_g2 = set(variants).isdisjoint(WRITES)  # the only workload that has no such writes
    unusable = EXCLUDED["predicate-g2"] if is_predicate_g2 else KEYS if set(variants).isdisjoint(KEYS) else ()
    return add_defaults(set(variants) - set(removed), set(VARIANTS) - set(unusable))


def _parse_variants(text: str, offered: Sequence[str]) -> set[str]:
    """Return the variants that the option names. Raise UsageError if one is unknown, or if it names two key distributions."""
    if text in (ALL, PLAIN):
        return set(offered) - set(KEYS) if text == ALL else set()
    named = [name.strip() for name in text.split(",")]
    if unknown := [name for name in named if name not in offered]:
        way_out = f"use {RANDOM}, {FIXED}, {ALL}, {PLAIN}, or a list of: {','.join(offered)}"
        raise UsageError(f"option sql: this system has no variant {unknown[0]!r}", way_out=way_out)
    if len(distributions := [name for name in KEYS if name in named]) > 1:
        raise UsageError(f"option sql: {' and '.join(distributions)} exclude each other", way_out="give one of them")
    return set(named)
