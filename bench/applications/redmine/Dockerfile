FROM debian:bookworm-slim
RUN echo "redmine redmine/instances/default/dbconfig-install boolean false" | debconf-set-selections \
    && apt-get update && DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends redmine redmine-mysql puma \
    && rm -rf /var/lib/apt/lists/*
WORKDIR /usr/share/redmine
RUN echo 'gem "puma"' > Gemfile.local && bundle install --local --quiet
COPY database.yml /etc/redmine/default/
COPY seed.rb /
ENV RAILS_ENV=production REDMINE_INSTANCE=default REDMINE_LANG=en SCHEMA=/dev/null RAILS_LOG_TO_STDOUT=1
USER www-data
