services:
  server:
    build: ../common
    command: [python3, -m, prefect, server, start, --host, 0.0.0.0]
    environment:
      HOME: /tmp
      DO_NOT_TRACK: "1"
      PREFECT_SERVER_ANALYTICS_ENABLED: "false"
      PREFECT_CLOUD_ENABLE_ORCHESTRATION_TELEMETRY: "false"
      PREFECT_UI_ENABLED: "false"
      PREFECT_API_URL: http://server:4200/api
      PREFECT_API_DATABASE_CONNECTION_URL: postgresql+asyncpg://prefect:prefect-password@postgres/prefect
    volumes: ["../../../build/applications/prefect:/libraries:ro"]
    expose: ["4200"]
    depends_on: [postgres]

  postgres:
    build: ../../../examples/market/postgres
    environment: {POSTGRES_USER: prefect, POSTGRES_PASSWORD: prefect-password, POSTGRES_DB: prefect}
