FROM debian:bookworm-slim
RUN echo "request-tracker5 request-tracker5/dbconfig-install boolean false" | debconf-set-selections \
    && apt-get update && DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends \
    request-tracker5 rt5-db-postgresql rt5-standalone msmtp-mta && rm -rf /var/lib/apt/lists/*
RUN printf 'host mail\nport 1025\nfrom rt@example.com\n' > /etc/msmtprc
COPY site.pm /etc/request-tracker5/RT_SiteConfig.d/90-site.pm
RUN chmod a+r /etc/request-tracker5/RT_SiteConfig.pm
USER www-data
