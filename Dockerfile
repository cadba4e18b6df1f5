# The image for one server or a node of a cluster. docs/guide/containers.md describes its use.
FROM python:3.14-slim-trixie AS build
WORKDIR /source
COPY . .
RUN python -m venv /opt/exdbsql && /opt/exdbsql/bin/pip install --no-cache-dir '.[disk,encryption,object-store,vector]'

FROM python:3.14-slim-trixie
# psql and the decompressors run the scripts in /docker-entrypoint-initdb.d.
# ICU has the collations. Its package is named after the version in this release of Debian.
RUN apt-get update \
    && apt-get install --yes --no-install-recommends ca-certificates libicu76 postgresql-client xz-utils zstd \
    && rm -rf /var/lib/apt/lists/*
# Group 0 may write too, for platforms that assign another user.
RUN useradd --uid 10001 --user-group --no-create-home --home-dir /tmp exdbsql \
    && install -d -o 10001 -g 0 -m 770 /var/lib/exdbsql \
    && install -d /docker-entrypoint-initdb.d
COPY --from=build /opt/exdbsql /opt/exdbsql

# The data is in a subfolder, because the root of a volume can contain lost+found.
# The host * stands for IPv4 and IPv6. The cluster port follows the SQL port in that.
# Temporary files can be as large as the database, and /tmp may be memory. The program creates TMPDIR.
ENV PATH=/opt/exdbsql/bin:$PATH \
    LANG=C.UTF-8 \
    TMPDIR=/var/lib/exdbsql/exdbsql-tmp \
    EXDBSQL_DATABASE_STATE_DIR=/var/lib/exdbsql/data \
    EXDBSQL_SQL_LISTEN=*:5500 \
    EXDBSQL_HTTP_LISTEN=*:5700 \
    PGHOST=127.0.0.1 \
    PGPORT=5500
USER 10001:10001
VOLUME /var/lib/exdbsql
EXPOSE 5500 5600 5700
HEALTHCHECK --interval=5s --timeout=5s --start-period=10m \
    CMD ["python", "-c", "import http.client as h; c = h.HTTPConnection('127.0.0.1:5700'); c.request('GET', '/ready'); r = c.getresponse(); print(r.read().decode()); exit(r.status != 200)"]
ENTRYPOINT ["exdbsql"]
CMD ["entrypoint"]
