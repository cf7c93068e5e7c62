services:
  web:
    build: .
    expose: ["80"]
    depends_on: [postgres]

  postgres:  # DAViCal's installer creates its own database, so `market` is not used
    build: ../../../examples/market/postgres
    environment: {POSTGRES_USER: postgres, POSTGRES_PASSWORD: postgres-password, POSTGRES_DB: market}
