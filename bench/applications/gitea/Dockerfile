# Gitea itself, from conda-forge, is mounted at /gitea.
FROM debian:bookworm-slim
RUN apt-get update && apt-get install -y --no-install-recommends git && rm -rf /var/lib/apt/lists/*
RUN useradd --create-home git
COPY --chown=git app.ini /home/git/custom/conf/
ENV PATH=/gitea/bin:$PATH GITEA_WORK_DIR=/home/git
USER git
