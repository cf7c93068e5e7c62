# Replaces the application of examples/notes/compose.yaml. Paths are relative to that file.
services:
  api:
    command: [python3, /app/with_sqlalchemy.py]
    environment: {DATABASE_URL: "", PYTHONPATH: /libraries, SETTINGS: "${SETTINGS}"}
    volumes: ["../../bench/stacks/python:/app:ro", "../../build/applications/stacks:/libraries:ro"]
