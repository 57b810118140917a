"""`python3 -m devtools.javascript`: runs ESLint and `tsc --checkJs` on the console's modules.

Every module is checked unless `unchecked.txt` lists it. The tools are installed in `.cache`, in the
versions of `package-lock.json`. To upgrade them, run `npm install --package-lock-only --save-exact
NAME@latest` in this directory. The console itself needs neither Node.js nor a build step.
"""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

from devtools.environment import CACHE, ROOT, install_lock
from devtools.output import DevError, last_line, progress, say

SETTINGS = Path(__file__).parent
TOOLS = CACHE / "javascript"
WEB = ROOT / "src/petcd/api/console/web"
NODE_MAJOR = 26
TSC_FLAGS = (
    *("--allowJs", "--checkJs", "--strict", "--noEmit", "--pretty", "false"),
    *("--target", "esnext", "--module", "esnext", "--moduleResolution", "bundler"),
)


def has_node() -> bool:
    if not (shutil.which("node") and shutil.which("npm")):
        return False
    version = subprocess.run(["node", "--version"], capture_output=True, text=True, check=True)
    return int(version.stdout.removeprefix("v").partition(".")[0]) >= NODE_MAJOR


def install() -> None:
    """Installs the locked tools, unless they are already installed."""
    lock, stamp = (SETTINGS / "package-lock.json").read_text(), TOOLS / "installed"
    TOOLS.mkdir(parents=True, exist_ok=True)
    with install_lock():
        # The configuration imports packages, so it must be beside them.
        for name in ("package.json", "package-lock.json", "eslint.config.js"):
            shutil.copy(SETTINGS / name, TOOLS)
        if stamp.exists() and stamp.read_text() == lock:
            return
        with progress("installing ESLint and TypeScript"):
            command = ["npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund"]
            done = subprocess.run(command, cwd=TOOLS, capture_output=True, text=True, check=False)
        if done.returncode:
            raise DevError(f"cannot install ESLint and TypeScript: {last_line(done.stderr)}")
        stamp.write_text(lock)


def problems(directory: Path, unchecked: set[str]) -> str:
    """Returns what both tools report about the modules in `directory` that are not `unchecked`."""
    modules = sorted({path.name for path in directory.glob("*.js")} - unchecked)
    if not modules:
        return ""
    lint = run(directory, "eslint", "--config", str(TOOLS / "eslint.config.js"), *modules)
    types = run(directory, "tsc", *TSC_FLAGS, *modules)
    # tsc also reports on the modules that these import. Further lines of a report are indented.
    reports = re.split(r"^(?=\S)", types, flags=re.MULTILINE)
    return lint + "".join(each for each in reports if each.partition("(")[0] not in unchecked)


def run(directory: Path, tool: str, *arguments: str) -> str:
    """Returns a tool's output if the tool fails, and otherwise ""."""
    command = [str(TOOLS / "node_modules/.bin" / tool), *arguments]
    done = subprocess.run(command, cwd=directory, capture_output=True, text=True, check=False)
    if not done.returncode:
        return ""
    return done.stdout + done.stderr or f"{tool} ended with code {done.returncode}\n"


def main() -> int:
    if not has_node():
        reason = f"ESLint and tsc need Node.js {NODE_MAJOR} or newer, with npm"
        if os.environ.get("CI", "").lower() in ("true", "1"):
            raise DevError(reason)
        say(f"skipping the JavaScript checks: {reason}")
        return 0
    install()
    found = problems(WEB, set((SETTINGS / "unchecked.txt").read_text().splitlines()))
    print(found, end="")
    return 1 if found else 0


if __name__ == "__main__":
    try:
        sys.exit(main())
    except DevError as error:
        sys.exit(f"dev: {error}")
