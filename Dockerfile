# Both images of raftudp, from one base:
#   docker build --target servidor -t servidor .
#   docker build --target cliente -t cliente .
ARG BASE=python:3.15-slim

# The names of the packages for the build and for running.
FROM ${BASE} AS requirements
COPY pyproject.toml ./
RUN python3 -c 'import tomllib; told = tomllib.load(open("pyproject.toml", "rb")); \
        print(*told["build-system"]["requires"], sep="\n", file=open("/build.txt", "w")); \
        extras = told["project"]["optional-dependencies"]; \
        names = told["project"]["dependencies"] + extras["http"] + extras["etcd"]; \
        print(*(name for name in names if not name.startswith("raftudp")), \
            sep="\n", file=open("/run.txt", "w"))'

# An environment without pip. These packages are installed again only if their names or versions
# change. Images of Python have no compiled files of the standard library, and containers can't
# write any. With them, a start takes less than half the time.
FROM ${BASE} AS installed
WORKDIR /source
COPY --from=requirements /build.txt /run.txt /
RUN pip install --no-cache-dir --quiet --root-user-action ignore -r /build.txt
ENV PYTHONPYCACHEPREFIX=/opt/raftudp/compiled
RUN python3 -m venv --without-pip /opt/raftudp \
    && pip --python /opt/raftudp/bin/python install --no-cache-dir --no-compile --quiet -r /run.txt \
    && library=$(python3 -c 'import sysconfig; print(sysconfig.get_path("stdlib"))') \
    && python3 -m compileall -q -x '/(test|idlelib|lib2to3|ensurepip|tkinter|turtledemo|site-packages)/' \
        "$library" \
    && python3 -m compileall -q /opt/raftudp/lib
COPY pyproject.toml README.md ./
COPY raftudp raftudp
COPY shell shell
RUN pip wheel --no-cache-dir --no-deps --no-build-isolation --wheel-dir /wheels . \
    && pip --python /opt/raftudp/bin/python install --no-cache-dir --no-compile --no-index \
        --find-links /wheels raftudp \
    && python3 -m compileall -q /opt/raftudp/lib

# Both images share this layer, so it is copied, pushed and pulled only once.
FROM ${BASE} AS common
COPY --from=installed /opt/raftudp /opt/raftudp

FROM common AS servidor
LABEL org.opencontainers.image.title="raftudp servidor" \
      org.opencontainers.image.description="A replica of a key/value store: Raft over plain UDP"
ENV PATH=/opt/raftudp/bin:/usr/local/bin:/usr/bin:/bin \
    PYTHONDONTWRITEBYTECODE=1 \
    PYTHONPYCACHEPREFIX=/opt/raftudp/compiled \
    RAFTUDP_LISTEN=[::]:6000 \
    RAFTUDP_HTTP=[::]:8080 \
    RAFTUDP_LOG_FORMAT=json
USER 10001:10001
EXPOSE 6000/udp 8080/tcp
ENTRYPOINT ["raftudp"]
CMD ["serve"]

FROM common AS cliente
LABEL org.opencontainers.image.title="raftudp cliente" \
      org.opencontainers.image.description="The shell of a key/value store: Raft over plain UDP"
RUN ln -s /opt/raftudp/bin/raftudp /opt/raftudp/bin/raftudp-shell /usr/local/bin/ \
    && ln -s /opt/raftudp/bin/raftudp-shell /usr/local/bin/cliente
ENV PATH=/opt/raftudp/bin:/usr/local/bin:/usr/bin:/bin \
    HOME=/tmp \
    PYTHONDONTWRITEBYTECODE=1 \
    PYTHONPYCACHEPREFIX=/opt/raftudp/compiled
USER 10001:10001
# Runs until it is stopped. Users start the shell with `kubectl exec`.
CMD ["sh", "-c", "trap 'exit 0' TERM INT; sleep infinity & wait"]
