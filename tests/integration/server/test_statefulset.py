"""A member publishes its client CA. `robustness/test_kubernetes.py` uses a real API server."""

import asyncio
import json
from types import SimpleNamespace
from unittest.mock import Mock

from petcd.server.hosting import statefulset
from testkit.polling import async_wait_until


def test_the_client_ca_is_published_without_keys_and_follows_renewals(tmp_path, monkeypatch):
    monkeypatch.setattr(statefulset, "POLL_S", 0.01)
    monkeypatch.setattr(statefulset, "ClientTls", Mock())
    (tmp_path / "namespace").write_text("shop")
    ca, published = tmp_path / "client.pem", []
    config = SimpleNamespace(
        name="petcd-0",
        statefulset_credentials_dir=str(tmp_path),
        join=SimpleNamespace(tls=SimpleNamespace(trusted_ca_file=str(ca))),
    )

    def pem(kind, text):
        return f"-----BEGIN {kind}-----\n{text}\n-----END {kind}-----\n"

    async def request(group, resource, patch=b""):
        if resource == "configmaps/the-ca":
            published.append(json.loads(patch)["data"])
        return {"metadata": {"annotations": {"petcd/client-ca-configmap": "the-ca"}}}

    async def renew_once():
        variables = {"KUBERNETES_SERVICE_HOST": "127.0.0.1", "KUBERNETES_SERVICE_PORT": "1"}
        member = statefulset.StatefulSet(config, variables, Mock())
        monkeypatch.setattr(member, "_request", request)
        engine = Mock(autopilot=Mock(reconciler=Mock(waiting=False)))
        engine.tasks.serve = lambda operation, done, context: done()
        member.follow(engine)
        for count, text in enumerate(("old", "new"), 1):
            ca.write_text(pem("PRIVATE KEY", "secret") + pem("CERTIFICATE", text))
            await async_wait_until(lambda count=count: len(published) >= count)
        await member.leave()

    asyncio.run(renew_once())
    assert published == [{"ca.crt": pem("CERTIFICATE", text)} for text in ("old", "new")]
