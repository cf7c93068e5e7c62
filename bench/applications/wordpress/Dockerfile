FROM debian:bookworm-slim
RUN apt-get update && DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends \
    wordpress wordpress-theme-twentytwentythree apache2 libapache2-mod-php php-xml php-mbstring php-curl msmtp-mta && rm -rf /var/lib/apt/lists/*
RUN printf 'host mail\nport 1025\nfrom wordpress@example.com\n' > /etc/msmtprc
COPY site.conf /etc/apache2/sites-available/000-default.conf
COPY config-default.php /etc/wordpress/
COPY seed.php /
