services:
  nginx:
    build: ../../../examples/market/nginx
    volumes: ["../common/nginx.conf:/etc/nginx/nginx.conf:ro"]
    depends_on: [web]

  web:
    build: .
    command:  # create the schema and a user on the first start only
      - sh
      - -c
      - |
        until [ -f /tmp/seeded ]; do
            gitea migrate && gitea admin user create --admin --username ann --password ann-password --email ann@example.com && touch /tmp/seeded
        done
        exec gitea web
    volumes: ["../../../build/applications/gitea:/gitea:ro"]
    expose: ["8000"]
    depends_on: [postgres, redis, hooks]

  hooks:
    build: ../common
    command: [python3, -m, sink]
    expose: ["9000"]

  postgres:
    build: ../../../examples/market/postgres
    environment: {POSTGRES_USER: gitea, POSTGRES_PASSWORD: gitea-password, POSTGRES_DB: gitea}

  redis:
    build: ../../../examples/market/redis
