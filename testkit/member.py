"""A member process with disk and clock fault injection. petcd runs under `testkit.shim`; etcd
runs unmodified."""

import json
import sys

from testkit.servers import ROOT, Server, command_of

SHIM = ROOT / "testkit" / "shim.py"
# Leaders retain few entries, so that a member that was down has to catch up from a snapshot.
CATCH_UP = "--snapshot-catchup-entries=100"
CATCH_UP_OF_OLDER_ETCD = {
    "etcd": (),  # 3.5.1 has no such flag and retains 5,000 entries
    "etcd-3.5": ("--experimental-snapshot-catchup-entries=100",),
}


class Member(Server):
    """A server with injectable disk and clock faults. The faults have no effect on etcd."""

    def command(self) -> list[str]:
        words = [*super().command(), *CATCH_UP_OF_OLDER_ETCD.get(self.kind, (CATCH_UP,))]
        if self.kind != "petcd":
            return words
        shim = [sys.executable, "-P", str(SHIM), str(self.folder / "faults")]
        return [*shim, *words[len(command_of(self.kind)) :]]

    def set_faults(self, **faults: object) -> None:
        """Replaces the active faults, which `shim` lists. Without arguments, clears them."""
        path = self.folder / "faults"
        if faults:
            new = path.with_suffix(".new")
            new.write_text(json.dumps(faults))
            new.replace(path)
        else:
            path.unlink(missing_ok=True)
