"""A member process with disk and clock fault injection. petcd runs under `testkit.shim`; etcd
runs unmodified."""

import json
import sys

from bench.servers import ROOT, Server, command_of

SHIM = ROOT / "testkit" / "shim.py"
# Leaders retain few entries, so that a member that was down has to catch up from a snapshot.
CATCH_UP = "--snapshot-catchup-entries=100"
CATCH_UP_OF_OLDER_ETCD = {
    "etcd": (),  # 3.5.1 has no such flag and retains 5,000 entries
    "etcd-3.5": ("--experimental-snapshot-catchup-entries=100",),
}


class Member(Server):
    """A server whose disk and clock do what `suffer` says. Only petcd has them in our hands."""

    def command(self) -> list[str]:
        words = [*super().command(), *CATCH_UP_OF_OLDER_ETCD.get(self.kind, (CATCH_UP,))]
        if self.kind != "petcd":
            return words
        behind = [sys.executable, "-P", str(SHIM), str(self.folder / "misfortune")]
        return [*behind, *words[len(command_of(self.kind)) :]]

    def suffer(self, **misfortune: object) -> None:
        """From now on; see `shim`. Without anything: all is well again."""
        path = self.folder / "misfortune"
        if misfortune:
            new = path.with_suffix(".new")
            new.write_text(json.dumps(misfortune))
            new.replace(path)
        else:
            path.unlink(missing_ok=True)
