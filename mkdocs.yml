# The manual as a site: `./dev docs` builds it into site/, `./dev docs serve` serves it. It loads nothing from other hosts.
site_name: Splitbrain
site_description: Fault injection and consistency checking for distributed systems
use_directory_urls: false
hooks:
  - tools/site_hooks.py
extra_css:
  - assets/site.css
extra:
  generator: false

theme:
  name: material
  font: false
  icon:
    logo: material/call-split
  features:
    - content.code.copy
    - navigation.footer
    - navigation.tabs
    - navigation.top
    - search.highlight
  palette:
    - media: "(prefers-color-scheme)"
      toggle: {icon: material/brightness-auto, name: Switch to light mode}
    - media: "(prefers-color-scheme: light)"
      scheme: default
      primary: indigo
      toggle: {icon: material/weather-sunny, name: Switch to dark mode}
    - media: "(prefers-color-scheme: dark)"
      scheme: slate
      primary: indigo
      toggle: {icon: material/weather-night, name: Follow the system setting}

plugins:
  - search

markdown_extensions:
  - tables
  - pymdownx.highlight
  - pymdownx.magiclink
  - pymdownx.superfences
  - toc:
      permalink: true
      toc_depth: 3
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}}  # the same anchors as on GitHub

# `--strict` turns these warnings into errors.
validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn
not_in_nav: /repository/

# One line per page. The title is the page's first heading, unless it is given here.
nav:
  - Getting started:
      - Overview: index.md
      - getting-started.md
  - Concepts:
      - concepts/histories.md
      - concepts/loads.md
      - concepts/consistency.md
      - concepts/verdicts.md
      - concepts/checkers.md
      - concepts/compiled-code.md
      - concepts/faults.md
      - concepts/crash-states.md
      - concepts/application-bugs.md
      - concepts/safety.md
      - concepts/limits.md
  - Guides:
      - guides/copies.md
      - guides/assessment.md
      - guides/failover.md
      - guides/application-failover.md
      - guides/changing-nodes.md
      - guides/any-system.md
      - guides/connection-urls.md
      - guides/compose.md
      - guides/kubernetes.md
      - guides/isolation.md
      - guides/recording.md
      - guides/applications.md
      - guides/check-a-history.md
      - guides/inject-by-hand.md
      - guides/write-a-target.md
      - Other shapes of system: guides/system-shapes.md
      - guides/inside-the-nodes.md
      - guides/any-language.md
      - guides/embedded.md
      - guides/ssh.md
      - guides/schedules.md
      - guides/varied-sql.md
      - guides/search.md
      - guides/crash-points.md
      - guides/pytest-and-ci.md
      - guides/remote-engines.md
      - guides/platforms.md
      - guides/run-folders.md
      - guides/merged-log.md
      - guides/diff.md
      - guides/maelstrom.md
      - guides/specs.md
      - guides/pacelc.md
  - Systems:
      - systems/index.md
      - systems/postgres.md
      - systems/mysql.md
      - systems/mariadb.md
      - systems/redis.md
      - systems/etcd.md
      - systems/nats.md
      - systems/rabbitmq.md
      - systems/zookeeper.md
      - systems/mongodb.md
      - systems/opensearch.md
      - systems/consul.md
      - systems/s3.md
  - Patterns:
      - guides/patterns.md
      - guides/order-service.md
      - patterns/index.md
      - patterns/atomic-registers.md
      - patterns/background-compaction.md
      - patterns/causal-delivery.md
      - patterns/closing-time-as-an-interval.md
      - patterns/commit-wait.md
      - patterns/compaction-that-keeps-tombstones.md
      - patterns/compare-and-set.md
      - patterns/crash-safe-compaction.md
      - patterns/detecting-inconsistency.md
      - patterns/durability.md
      - patterns/fencing-tokens.md
      - patterns/full-repair.md
      - patterns/hinted-handoff.md
      - patterns/idempotency-keys.md
      - patterns/immutable-entries.md
      - patterns/immutable-event-log.md
      - patterns/lease-margin.md
      - patterns/observed-remove-sets.md
      - patterns/read-repair.md
      - patterns/reads-of-a-projection-at-a-version.md
      - patterns/replicated-counters.md
      - patterns/session-guarantees.md
      - patterns/siblings.md
      - patterns/skew-monitor.md
      - patterns/sloppy-quorums.md
      - patterns/snapshots.md
      - patterns/stamps.md
      - patterns/tombstone-grace.md
      - patterns/tunable-quorums.md
      - patterns/unique-claims.md
  - Extending:
      - extending/index.md
      - extending/workload.md
      - extending/checker.md
      - extending/fault.md
      - extending/format.md
      - extending/panel.md
  - Reference:
      - reference/glossary.md
      - reference/commands.md
      - reference/targets.md
      - reference/workloads.md
      - reference/faults.md
      - reference/schedules.md
      - reference/search.md
      - reference/crash-points.md
      - reference/sweeps.md
      - reference/checkers.md
      - reference/history-formats.md
      - reference/availability.md
      - reference/fixes.md
      - reference/system-files.md
      - reference/applications.md
      - reference/copy-isolation.md
      - reference/copy-disks.md
      - reference/connection-urls.md
      - reference/kubernetes.md
      - reference/ssh.md
      - reference/own-targets.md
      - reference/client-protocol.md
      - reference/maelstrom.md
      - reference/pattern-stores.md
      - reference/scenarios.md
      - reference/effects.md
      - reference/judging.md
      - reference/recording.md
      - reference/python-api.md
      - reference/results.md
      - reference/foreign-runs.md
      - reference/stability.md
  - Evidence:
      - evidence/index.md
      - evidence/power.md
      - evidence/track-record.md
      - evidence/failover.md
      - evidence/client-stacks.md
      - evidence/applications.md
      - evidence/new-findings.md
      - evidence/validation.md
      - evidence/guards.md
      - evidence/isolation.md
      - evidence/varied-sql.md
      - evidence/faults.md
      - evidence/crash-points.md
      - evidence/programs.md
      - evidence/kubernetes.md
      - evidence/benchmarks.md
      - evidence/search.md
      - evidence/assessment.md
      - evidence/copies.md
      - evidence/causes.md
      - evidence/waits.md
      - evidence/patterns.md
      - evidence/pacelc.md
  - Development:
      - development/design.md
      - development/ci.md
      - development/dependencies.md
