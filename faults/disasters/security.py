"""TLS and authentication for a run. The files are in the run's log directory."""

from pathlib import Path

PASSWORD = "disaster"


def member_flags(folder: Path) -> list[str]:
    """Return the flags for client TLS, mutual TLS between peers, and tokens that survive restarts.

    The clients log in once, because a login is a Raft entry on some servers.
    """
    ca, own = folder / "ca.pem", folder / "member.pem"
    return [
        *(f"--cert-file={own}", f"--key-file={own}", "--bcrypt-cost=4"),
        *(f"--peer-cert-file={own}", f"--peer-key-file={own}"),
        *(f"--peer-trusted-ca-file={ca}", "--peer-client-cert-auth"),
        f"--auth-token=jwt,priv-key={folder / 'token.key'},sign-method=HS256,ttl=24h",
    ]


def join_flags() -> list[str]:
    return ["--join-user=root", f"--join-password={PASSWORD}"]


def etcdctl_flags(folder: Path) -> list[str]:
    return [f"--cacert={folder / 'ca.pem'}", f"--user=root:{PASSWORD}"]
