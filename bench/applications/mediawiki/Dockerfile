FROM debian:bookworm-slim
RUN apt-get update && DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends \
    mediawiki apache2 libapache2-mod-php php-mysql php-gd diffutils && rm -rf /var/lib/apt/lists/*
RUN echo 'DocumentRoot /var/lib/mediawiki' > /etc/apache2/sites-available/000-default.conf
COPY settings.php start.sh /
CMD ["sh", "/start.sh"]
