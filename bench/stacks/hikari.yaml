# Replaces the application of examples/notes/compose.yaml. Paths are relative to that file.
services:
  api:
    build: ../../bench/stacks/java
    command: [java, Notes]
    environment: {DATABASE_URL: "", SETTINGS: "${SETTINGS}"}
