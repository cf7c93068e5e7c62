services:
  nginx:
    build: ../../../examples/market/nginx
    volumes: ["../common/nginx.conf:/etc/nginx/nginx.conf:ro"]
    depends_on: [web]

  web:
    build: ../common
    user: root  # who owns a new volume
    command:  # generate the site and create the schema on the first start only, so that a restart is quick
      - sh
      - -c
      - |
        [ -d /tmp/mysite ] || (cd /tmp && env -u DJANGO_SETTINGS_MODULE python3 /libraries/bin/wagtail start mysite)
        until [ -f /tmp/seeded ]; do python3 -m seed && touch /tmp/seeded; done
        exec python3 -m gunicorn --bind :8000 --workers 3 --preload mysite.wsgi:application
    environment: {DJANGO_SETTINGS_MODULE: settings, PYTHONPATH: "/app:/tmp/mysite:/libraries", HOME: /tmp}
    volumes: [".:/app:ro", "../../../build/applications/wagtail:/libraries:ro", "uploads:/uploads"]
    expose: ["8000"]
    depends_on: [postgres, mail]

  mail:
    build: ../common
    command: [python3, -m, sink]
    expose: ["1025", "9000"]

  postgres:
    build: ../../../examples/market/postgres
    environment: {POSTGRES_USER: cms, POSTGRES_PASSWORD: cms-password, POSTGRES_DB: cms}

volumes:
  uploads:
