FROM debian:bookworm-slim
# The same layer as in examples/power-cut.
RUN apt-get update && apt-get install -y --no-install-recommends redis-server && rm -rf /var/lib/apt/lists/*
# The official binary is built with protected mode off.
RUN groupmod -o -g 999 redis && usermod -o -u 999 redis && install -d -o redis -g redis /data && cd /usr/local/bin \
 && printf '#!/bin/bash\nexec -a "${0##*/}" /usr/bin/redis-server "$@" --protected-mode no\n' > redis-server \
 && chmod +x redis-server && cp redis-server redis-sentinel
COPY redis.sh /usr/local/bin/docker-entrypoint.sh
VOLUME /data
WORKDIR /data
EXPOSE 6379
ENTRYPOINT ["docker-entrypoint.sh"]
CMD ["redis-server"]
