"""The tools for operators that Splitbrain knows by name: monitors, admin UIs, mail catchers and backups."""

from __future__ import annotations

import re

from splitbrain.harness.core.util.proxies import WEB_PROXIES

# Anywhere in the name of a service, an image or a program, these make it a tool, which is no part of the application.
TOOLS = re.compile(
    r"exporter|prometheus|grafana|jaeger|otelcol|telegraf|cadvisor|netdata|datadog|pghero|pgwatch|pmm-|(file|metric)beat|\bmonitor(ing)?\b"
    r"|adminer|pgadmin|pgweb|phpmyadmin|dbgate|cloudbeaver|redis-?insight|redis-commander|mongo-express|kibana|opensearch-dashboards"
    r"|kafka-ui|kafdrop|akhq|redpandadata/console|zoonavigator|etcdkeeper|mher/flower|bull-?board"
    r"|mailhog|mailpit|[ _-]backups?\b|^backups?\b"
)
# An application may have such a name too, as `flower` or `tempo`. So these count only as whole words, and leave it in the application.
LIKELY_TOOLS = re.compile(
    r"\b(loki|tempo|mimir|thanos|alertmanager|pushgateway|promtail|alloy|chronograf|victoria ?metrics|graphite|statsd|zipkin|otel"
    r"|logstash|fluentd|fluent bit|graylog|uptime kuma|dozzle|flower|clamav"
    r"|portainer|watchtower|certbot|acme companion|redis insight|cerebro|sqlpad|elasticvue|gatus"
    r"|maildev|mailcatcher|mailcrab|smtp dev|inbucket|greenmail|(pg)?backups?|pgbackrest|pgbackweb|barman|restic|duplicati|ofelia)\b"
)
FEEDER = re.compile(r"telegraf|logstash|fluent|(file|metric)beat|graylog|jaeger|zipkin|otel|statsd")  # these fill a database


def is_operators_tool(name: str, image: str = "") -> bool:
    """Return whether the name of a service or a program, or its image, is that of a tool or a proxy, which holds no data of the project."""
    return is_side_tool(name, image) or not WEB_PROXIES.isdisjoint(_split_words(_describe_names(name, image)).split())


def is_side_tool(name: str, image: str = "") -> bool:
    """Return whether it is that of a tool which serves no user of the project, such as a monitor, an admin UI or a backup."""
    text = _describe_names(name, image)
    return bool(TOOLS.search(text) or LIKELY_TOOLS.search(_split_words(text)))


def _describe_names(name: str, image: str) -> str:
    repository = re.sub(r"(:[^/]*)?(@.*)?$", "", image)
    is_named_after_project = "/" not in repository and repository.endswith(name)  # as are the images that Compose builds
    return (name if is_named_after_project else f"{name} {repository}").lower()


def _split_words(text: str) -> str:
    return re.sub(r"[^a-z]+", " ", text)
