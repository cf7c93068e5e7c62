# Replaces the application of examples/notes/compose.yaml. Paths are relative to that file.
services:
  api:
    build: ../../bench/applications/gitea
    user: git
    command:
      - sh
      - -c
      - |
        cp /gitea.ini /home/git/custom/conf/app.ini
        until gitea migrate; do sleep 1; done
        gitea admin user create --admin --username ann --password ann-password --email ann@example.com
        exec gitea web
    environment: {DATABASE_URL: ""}
    volumes: ["../../bench/stacks/gitea.ini:/gitea.ini:ro", "../../build/applications/gitea:/gitea:ro"]
