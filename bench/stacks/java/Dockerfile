FROM debian:bookworm-slim
RUN mkdir -p /usr/share/man/man1 \
 && apt-get update \
 && apt-get install -y --no-install-recommends default-jdk-headless libhikaricp-java libpostgresql-jdbc-java libslf4j-java \
 && rm -rf /var/lib/apt/lists/*
ENV CLASSPATH=/classes:/usr/share/java/HikariCP.jar:/usr/share/java/postgresql.jar:/usr/share/java/slf4j-api.jar
COPY Notes.java /
RUN javac -d /classes /Notes.java
