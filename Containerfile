# The petcd image. It needs only the wheels that `./dev wheel` builds:
#     podman build -t petcd -f Containerfile dist        (or docker)
# A compiled wheel works only with the Python version that built it: --build-arg PYTHON=3.12
ARG PYTHON=3.11
FROM docker.io/library/python:${PYTHON}-slim
COPY *.whl /wheels/
# Install petcd from the local wheels, preferring a compiled wheel, and then its dependencies from
# the package index. The commands go to /usr/local/bin, as in etcd's official image.
RUN pip install --no-cache-dir --no-deps --no-index --find-links /wheels petcd \
    && pip install --no-cache-dir petcd \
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
ENTRYPOINT ["python", "-P", "-m", "petcd.cli.container"]
# Each of these flags applies unless its ETCD_* variable is set.
CMD ["--defaults", "--listen-client-urls=http://0.0.0.0:2379", "--advertise-client-urls=http://localhost:2379"]
