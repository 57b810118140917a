"""Queues and topics when responses are lost, or requests are rejected or cancelled."""

import asyncio

import pytest

import petcd
from petcd import errors
from petcd.client.requests.call import Call
from tests.support.clients.watched_client import (
    Send,
    WatchedClient,
    as_it_is,
    clean_up,
    pull_and_cancel,
)


@pytest.mark.parametrize("limits", [{"attempts": 0}, {"max_jobs": 0}, {"max_age": 0}])
def test_a_queue_rejects_limits_below_one(limits: dict[str, int]) -> None:
    with petcd.Client() as client, pytest.raises(errors.InvalidArgument, match="at least 1"):
        client.queue("q", **limits)


def test_a_topic_rejects_an_empty_name() -> None:
    with petcd.Client() as client, pytest.raises(errors.InvalidArgument, match="cannot be empty"):
        client.topic("")


def test_a_topic_rejects_a_message_limit_of_zero() -> None:
    with petcd.Client() as client, pytest.raises(errors.InvalidArgument, match="max_messages=0"):
        client.topic("news", max_messages=0)


@pytest.mark.parametrize("is_late", [False, True])
def test_a_job_is_free_again_when_its_pull_was_cancelled(
    petcd_server: petcd.Server, is_late: bool
) -> None:
    async def main() -> None:
        async with WatchedClient(petcd_server) as ann, petcd.AsyncClient(ann.endpoints) as bob:
            await bob.queue("q").push("1")
            send = await pull_and_cancel(ann, is_late=is_late)
            await clean_up(ann)
            if is_late:
                await send()
            assert (await bob.queue("q").pull(timeout=0)).attempts == 1

    asyncio.run(main())


def test_a_claim_that_cannot_be_taken_back_is_renewed_no_more(petcd_server: petcd.Server) -> None:
    async def refuse(call: Call, send: Send) -> object:
        raise errors.PermissionDenied("not any more")

    async def main() -> None:
        async with WatchedClient(petcd_server) as ann:
            await ann.queue("q").push("1")
            before = set(ann._leases._leases)
            await pull_and_cancel(ann, is_late=False)
            assert set(ann._leases._leases) > before
            ann.calls.hook = refuse
            await clean_up(ann)
            assert set(ann._leases._leases) == before

    asyncio.run(main())


def test_a_rejected_pull_keeps_renewing_other_claimed_jobs(petcd_server: petcd.Server) -> None:
    async def refuse(call: Call, send: Send) -> object:
        if call.reads:
            return await send()
        raise errors.ResourceExhausted("no space")

    async def main() -> None:
        async with WatchedClient(petcd_server) as ann:
            queue = ann.queue("q")
            await queue.push("1")
            await queue.push("2")
            assert await queue.pull() is not None
            renewed = set(ann._leases._leases)
            ann.calls.hook = refuse
            with pytest.raises(errors.ResourceExhausted):
                await queue.pull(0)
            await clean_up(ann)
            assert set(ann._leases._leases) == renewed

    asyncio.run(main())


def test_a_push_with_an_unknown_outcome_is_not_reported_as_rejected(
    petcd_server: petcd.Server,
) -> None:
    async def main() -> None:
        async with WatchedClient(petcd_server) as ann:
            answers = [errors.OutcomeUnknown("lost"), errors.PermissionDenied("not any more")]

            async def lose_then_refuse(call: Call, send: Send) -> object:
                if call.what.startswith("transaction") and not call.reads:
                    if len(answers) == 2:
                        await send()
                    raise answers.pop(0)
                return await send()

            ann.calls.hook = lose_then_refuse
            queue = ann.queue("q")
            with pytest.raises(errors.OutcomeUnknown):
                await queue.push("1")
            assert await queue.size() == 1

    asyncio.run(main())


def test_a_job_in_front_of_others_that_are_taken_is_not_overlooked(
    petcd_server: petcd.Server,
) -> None:
    async def main() -> None:
        async with WatchedClient(petcd_server) as ann, petcd.AsyncClient(ann.endpoints) as bob:
            theirs = bob.queue("q")
            for number in range(9):
                await theirs.push(str(number))
                await theirs.pull()
            reads: list[Call] = []

            async def push_between_two_reads(call: Call, send: Send) -> object:
                reads.append(call)
                if len(reads) == 2:
                    await theirs.push("urgent", priority=0)
                return await send()

            ann.calls.hook = push_between_two_reads
            job = await asyncio.wait_for(ann.queue("q").pull(), 2)
            assert job.value == "urgent"

    asyncio.run(main())


def test_a_job_is_requeued_only_while_it_is_not_lost(petcd_server: petcd.Server) -> None:
    async def main() -> None:
        async with WatchedClient(petcd_server) as ann:
            queue = ann.queue("q")
            await queue.push("1")
            job = await queue.pull()

            async def be_away(call: Call, send: Send) -> object:
                raise errors.Unavailable("away")

            job._lease._session.deadline = ann._leases.now() + 0.01
            ann.calls.hook = be_away
            assert not await asyncio.wait_for(job.again(), 2)
            ann.calls.hook = as_it_is

    asyncio.run(main())


def test_a_job_that_died_in_another_delivery_was_not_done(petcd_server: petcd.Server) -> None:
    async def main() -> None:
        async with WatchedClient(petcd_server) as ann, petcd.AsyncClient(ann.endpoints) as bob:
            mine, theirs = ann.queue("q"), bob.queue("q", attempts=2)
            await mine.push("1")
            job = await mine.pull()

            async def lose(call: Call, send: Send) -> object:
                ann.calls.hook = as_it_is
                await bob.leases.revoke(job._lease.id)  # Simulate a long partition of this worker.
                assert await (await theirs.pull(timeout=0)).again(error="why")
                raise errors.OutcomeUnknown("lost")

            ann.calls.hook = lose
            assert not await job.done()
            assert [each.value for each in await theirs.dead()] == ["1"]

    asyncio.run(main())


def test_a_late_acknowledgment_does_not_end_another_delivery(petcd_server: petcd.Server) -> None:
    async def main() -> None:
        async with WatchedClient(petcd_server) as ann, petcd.AsyncClient(ann.endpoints) as bob:
            queue = ann.queue("q")
            await queue.push("1")
            job, late, copies = await queue.pull(), [], []

            async def hold_back(call: Call, send: Send) -> object:
                late.append(send)
                ann.calls.hook = as_it_is
                await bob.leases.revoke(job._lease.id)
                copies.append(await bob.queue("q").pull(0))
                raise errors.OutcomeUnknown("lost")

            ann.calls.hook = hold_back
            assert not await job.done()
            await late[0]()
            assert await queue.size() == 1 and await copies[0].done()

    asyncio.run(main())


def test_a_queue_that_closes_while_it_resumes_a_claim_keeps_no_lease(petcd_server) -> None:
    async def main() -> None:
        async with WatchedClient(petcd_server) as ann:
            queue = ann.queue("q")
            await queue.push("1")
            job, grant = await queue.pull(), ann._leases.grant

            async def close_and_grant(*arguments, **options) -> object:
                await queue.close()
                return await grant(*arguments, **options)

            ann._leases.grant = close_and_grant
            await job._lease.revoke()
            await queue._held._resume_all(job._lease)
            assert not await ann.leases.list()

    asyncio.run(main())


def test_jobs_of_one_client_share_a_lease_that_tracks_their_age(petcd_server: petcd.Server) -> None:
    with petcd.Client(petcd_server.endpoint) as client:
        for name in ("a", "b"):
            with client.queue(name, max_age=600) as queue:
                queue.push("1")
        assert len({pair.lease for pair in client.range(prefix="") if pair.lease}) == 1


def test_a_timed_out_participant_does_not_block_a_double_barrier(
    petcd_server: petcd.Server,
) -> None:
    async def main() -> None:
        async with petcd.AsyncClient(petcd_server.endpoint) as client:
            other = client.double_barrier("step", 2)
            entering = asyncio.create_task(other.enter())
            with pytest.raises(TimeoutError):
                async with asyncio.timeout(None) as limit, client.double_barrier("step", 2):
                    await entering
                    limit.reschedule(0)
            assert await other.leave(timeout=5)

    asyncio.run(main())


def test_a_double_barrier_that_was_ready_for_a_moment_lets_all_in(
    petcd_server: petcd.Server,
) -> None:
    async def main() -> None:
        async with petcd.AsyncClient(petcd_server.endpoint) as client:
            barrier = client.double_barrier("step", 2)
            entering = asyncio.create_task(barrier.enter(timeout=5))
            while not any(wait._watches for wait in barrier._waits._active):
                await asyncio.sleep(0)
            await asyncio.gather(client.put("step/ready", ""), client.delete("step/ready"))
            assert await entering

    asyncio.run(main())


def test_the_participant_that_opens_a_double_barrier_has_entered_it(
    petcd_server: petcd.Server,
) -> None:
    async def main() -> None:
        async with WatchedClient(petcd_server) as ann:

            async def end_the_others(call: Call, send: Send) -> object:
                result = await send()
                if await ann.get("step/ready") is not None:
                    await ann.delete("step/ready")
                    await ann.delete("step/waiters/0")
                return result

            await ann.put("step/waiters/0", "")
            ann.calls.hook = end_the_others
            assert await ann.double_barrier("step", 2).enter(timeout=20)

    asyncio.run(main())


def test_a_strange_key_hides_no_service(petcd_client: petcd.Client) -> None:
    petcd_client["services/web/deep"] = "[" * 100_000
    registry = petcd_client.registry()
    with registry.register("web", "10.0.0.7:80"):
        assert [each.address for each in registry.discover("web")] == ["10.0.0.7:80"]
