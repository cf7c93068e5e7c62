FROM debian:bookworm-slim
RUN apt-get update && DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends \
    davical apache2 libapache2-mod-php postgresql-client && rm -rf /var/lib/apt/lists/*
RUN a2enmod headers && echo 'Include sites-available/davical.conf' > /etc/apache2/sites-available/000-default.conf
COPY config.php /etc/davical/
COPY start.sh /
CMD ["sh", "/start.sh"]
