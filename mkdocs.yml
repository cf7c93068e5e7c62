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
  - Test a project:
      - guides/copies.md
      - guides/hosts.md
      - concepts/verdicts.md
      - guides/apply-a-fix.md
      - concepts/safety.md
      - guides/schedules.md
      - guides/search.md
      - guides/pytest-and-ci.md
      - guides/troubleshooting.md
  - Systems:
      - systems/index.md
      - guides/any-system.md
      - guides/write-a-target.md
      - extending/index.md
      - guides/compose.md
  - Other jobs:
      - guides/applications.md
      - guides/check-a-history.md
      - guides/crash-points.md
      - guides/maelstrom.md
      - guides/patterns.md
  - Evidence: evidence/index.md
  - Formats:
      - reference/schedules.md
      - reference/system-files.md
      - concepts/consistency.md
      - reference/release-notes.md
  - Reference:
      - reference/commands.md
      - reference/failures.md
      - reference/faults.md
      - reference/targets.md
      - reference/workloads.md
      - reference/checkers.md
      - reference/patterns.md
      - reference/result-fields.md
      - reference/python-api.md
  - Development:
      - development/design.md
      - development/ci.md
      - development/dependencies.md
