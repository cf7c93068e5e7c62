services:
  web:
    build: .
    command:  # create the schema on the first start only, so that a restart is quick
      - sh
      - -c
      - |
        until [ -f /tmp/seeded ]; do
            rt-setup-database --action init --skip-create --dba rt --dba-password rt-password && touch /tmp/seeded || sleep 1
        done
        exec /usr/share/request-tracker5/libexec/rt-server --server Starlet --port 8000 --max-workers 4
    expose: ["8000"]
    depends_on: [postgres, mail]

  mail:
    build: ../common
    command: [python3, -m, sink]
    expose: ["1025", "9000"]

  postgres:
    build: ../../../examples/market/postgres
    environment: {POSTGRES_USER: rt, POSTGRES_PASSWORD: rt-password, POSTGRES_DB: rt}
