services:
  nginx:
    build: ../../../examples/market/nginx
    volumes: ["../common/nginx.conf:/etc/nginx/nginx.conf:ro"]
    depends_on: [web]

  web:
    build: ../common
    command:  # loading the application creates the schema, so on the first start one process does that before the workers
      - sh
      - -c
      - |
        until [ -f /tmp/migrated ]; do python3 -m ihatemoney.wsgi && touch /tmp/migrated; done
        exec python3 -m gunicorn --bind :8000 --workers 3 ihatemoney.wsgi:application
    environment: {IHATEMONEY_SETTINGS_FILE_PATH: /app/ihatemoney.cfg, HOME: /tmp}
    volumes: [".:/app:ro", "../../../build/applications/ihatemoney:/libraries:ro"]
    expose: ["8000"]
    depends_on: [postgres, mail]

  mail:
    build: ../common
    command: [python3, -m, sink]
    expose: ["1025", "9000"]

  postgres:
    build: ../../../examples/market/postgres
    environment: {POSTGRES_USER: money, POSTGRES_PASSWORD: money-password, POSTGRES_DB: money}
