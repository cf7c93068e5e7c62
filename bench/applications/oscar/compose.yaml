services:
  nginx:
    build: ../../../examples/market/nginx
    volumes: ["../common/nginx.conf:/etc/nginx/nginx.conf:ro"]
    depends_on: [web]

  web:
    build: ../common
    command:  # create the schema on the first start only, so that a restart is quick
      - sh
      - -c
      - |
        until [ -f /tmp/seeded ]; do python3 -m seed && touch /tmp/seeded; done
        exec python3 -m gunicorn --bind :8000 --workers 3 --preload "django.core.wsgi:get_wsgi_application()"
    environment: {DJANGO_SETTINGS_MODULE: settings, HOME: /tmp}
    volumes: [".:/app:ro", "../../../build/applications/oscar:/libraries:ro"]
    expose: ["8000"]
    depends_on: [postgres, mail]

  mail:
    build: ../common
    command: [python3, -m, sink]
    expose: ["1025", "9000"]

  postgres:
    build: ../../../examples/market/postgres
    environment: {POSTGRES_USER: shop, POSTGRES_PASSWORD: shop-password, POSTGRES_DB: shop}
