"""A FastAPI service with live settings, one scheduler and a job queue, for any number of workers.

Usage, in this directory: ETCDCTL_ENDPOINTS=localhost:2379 uvicorn service:app --workers 4
"""

import asyncio
import logging
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

from fastapi import FastAPI, HTTPException, Request
from fastapi.responses import JSONResponse
from pydantic import BaseModel, PositiveFloat

import petcd


class Settings(BaseModel, extra="forbid"):
    title: str = "Report"
    interval: PositiveFloat = 60


class SettingsCodec:
    def encode(self, value: Settings) -> bytes:
        return value.model_dump_json().encode()

    def decode(self, data: bytes) -> Settings:
        return Settings.model_validate_json(data)


client = petcd.AsyncClient.from_env(namespace="shop/")
file = os.environ.get("SETTINGS_FILE", "settings.cache")
cache = client.cache(prefix="config/", codec=SettingsCodec(), keep_last_good=True, file=file)
jobs = client.queue("jobs")


def settings() -> Settings:
    return cache.get("config/app", Settings())


@client.singleton("scheduler")
async def scheduler(leadership: petcd.AsyncLeadership) -> None:
    """Request a report periodically. This runs in one worker at a time."""
    while not await leadership.wait(settings().interval):
        await jobs.push("summary")


async def build_report(job: petcd.AsyncJob[str]) -> None:
    """Do the work of one job. The lock keeps two workers from building the same report."""
    async with client.lock(f"building/{job.value}") as lock:
        report = petcd.Put(f"reports/{job.value}", f"{settings().title}, attempt {job.attempts}")
        if not (await client.transaction(when=[lock.guard], then=[report])).succeeded:
            raise RuntimeError("the lock was lost")


async def consume() -> None:
    """Process jobs until the queue is stopped."""
    async for job in jobs:
        try:
            async with job:  # Acknowledges the job, or requeues it after an exception.
                await build_report(job)
        except Exception:
            logging.exception("job %s failed", job.pair.key)


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[dict[str, Any]]:
    """Start the background work of one worker, and stop it in reverse order."""
    async with client, cache, jobs:
        consumer = asyncio.create_task(consume())
        try:
            async with scheduler:
                yield {"consumer": consumer}
        finally:
            jobs.stop()
            await consumer


app = FastAPI(lifespan=lifespan)


@app.post("/reports/{name}", status_code=202)
async def request_report(name: str) -> None:
    await jobs.push(name)


@app.get("/reports/{name}")
async def read_report(name: str) -> str:
    report = await client.get(f"reports/{name}")
    if report is None:
        raise HTTPException(404, "the report has not been built")
    return report.value


@app.get("/status")
async def status(request: Request) -> dict[str, Any]:
    if request.state.consumer.done():
        raise HTTPException(503, "this worker processes no jobs")
    return {
        "worker": os.getpid(),
        "title": settings().title,
        "is_stale": cache.stale,
        "is_scheduler": scheduler.is_leader,
        "states": {"settings": cache.state, "scheduler": scheduler.state, "jobs": jobs.state},
    }


@app.exception_handler(petcd.errors.ClientError)
async def unavailable(request: Request, error: Exception) -> JSONResponse:
    logging.warning("%s", error)
    return JSONResponse({"detail": "the store is unavailable"}, 503)
