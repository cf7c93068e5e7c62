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

# The files outside docs/ that the site publishes.
not_in_nav: |
  /repository/

# One line per page. The title is the page's first heading, unless it is given here.
nav:
  - Start:
      - Overview: index.md
      - getting-started.md
      - guides/platforms.md
  - Test a cluster:
      - guides/copies.md
      - guides/assessment.md
      - guides/apply-a-fix.md
      - guides/failover.md
      - guides/schedules.md
      - guides/compose.md
      - guides/search.md
      - guides/pytest-and-ci.md
  - Read the result:
      - concepts/verdicts.md
      - guides/run-folders.md
      - guides/shrink.md
      - guides/troubleshooting.md
      - concepts/safety.md
      - guides/clean-up.md
  - Your system:
      - systems/index.md
      - systems/kafka.md
      - guides/any-system.md
      - guides/any-language.md
      - guides/write-a-target.md
      - extending/index.md
  - Other jobs:
      - guides/application-failover.md
      - guides/recording.md
      - guides/applications.md
      - guides/check-a-history.md
      - guides/crash-points.md
      - guides/maelstrom.md
      - guides/kubernetes.md
      - guides/ssh.md
      - guides/connection-urls.md
      - guides/patterns.md
  - Reference:
      - reference/commands.md
      - reference/targets.md
      - reference/workloads.md
      - reference/faults.md
      - concepts/faults.md
      - reference/guards.md
      - reference/schedules.md
      - reference/system-files.md
      - concepts/consistency.md
      - concepts/checkers.md
      - reference/checkers.md
      - reference/judging.md
      - reference/history-formats.md
      - reference/results.md
      - reference/result-fields.md
      - reference/patterns.md
      - reference/python-api.md
      - reference/stability.md
      - reference/release-notes.md
  - Evidence:
      - evidence/bugs.md
      - evidence/correctness.md
      - evidence/speed.md
  - Development:
      - development/design.md
      - development/ci.md
      - development/dependencies.md
