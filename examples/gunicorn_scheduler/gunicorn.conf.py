"""Makes each gunicorn worker a candidate for running the scheduler, with or without `--preload`."""


def post_worker_init(worker: object) -> None:
    from app import scheduler

    scheduler.start()


def worker_exit(server: object, worker: object) -> None:
    """Resign, so that another worker takes over immediately instead of after the TTL."""
    from app import scheduler

    scheduler.stop(timeout=10)
