# The petcd image. Build it in the root of the repository:
#     podman build -t petcd -f Containerfile .        (or docker, or buildah)
ARG PYTHON=3.15
ARG BASE=docker.io/library/python:${PYTHON}-slim

# The first stage compiles petcd, and installs it and its dependencies below /staging.
FROM ${BASE} AS build
RUN apt-get update && apt-get install -y --no-install-recommends gcc libc6-dev tini
COPY pyproject.toml constraints.txt README.md LICENSE NOTICE /source/
COPY src /source/src
# With 1, the build fails if petcd cannot be compiled. With 0, it builds plain Python.
ARG PETCD_COMPILE=1
ENV PIP_CONSTRAINT=/source/constraints.txt PIP_BUILD_CONSTRAINT=/source/constraints.txt
RUN pip wheel --no-cache-dir --wheel-dir /wheels /source
RUN pip install --no-cache-dir --no-index --find-links /wheels --ignore-installed --root /staging petcd

FROM ${BASE}
# The commands go to /usr/local/bin, as in etcd's official image. Do not install them with
# `RUN --mount`: Buildah 1.28 reuses that layer even after the mounted wheels have changed.
COPY --from=build /staging/usr/local /usr/local
COPY --from=build /usr/bin/tini-static /usr/local/bin/tini
# The base image has no bytecode for the standard library, and the user etcd cannot write any.
RUN python -m compileall -q -x '/(tests?|site-packages)/' \
        "$(python -c 'import sysconfig; print(sysconfig.get_path("stdlib"))')" \
    && groupadd --system --gid 999 etcd \
    && useradd --system --uid 999 --gid etcd --no-create-home --home-dir /var/lib/etcd etcd \
    && install -d -o etcd -g etcd -m 700 /var/lib/etcd
# Kubernetes can verify `runAsNonRoot` only for a numeric user.
USER 999:999
WORKDIR /var/lib/etcd
VOLUME /var/lib/etcd
EXPOSE 2379 2380
# The entry point accepts bare flags, or a program with its arguments as etcd's image does.
# -P keeps the working directory, which is the data volume, off the module search path.
# The kernel drops a signal to process 1 unless it has a handler, which Python installs too late.
ENTRYPOINT ["tini", "-s", "--", "python", "-P", "-m", "petcd.cli.container"]
# Each of these flags applies unless its ETCD_* variable is set.
CMD ["--defaults", "--require-auth", "--listen-client-urls=http://0.0.0.0:2379", "--advertise-client-urls=http://localhost:2379"]
