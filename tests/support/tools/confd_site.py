"""A confd directory with one resource, for tests of `petcd config render`."""

from pathlib import Path

from petcd.cli import petcd_runner as program
from tests.support.tools.commands import run

TEMPLATE = """worker_processes {{getv "/workers"}};
{{- range getvs "/upstream/*"}}
server {{.}};
{{- end}}
"""
WANTED = "worker_processes 2;\nserver 10.0.1.100:80;\nserver 10.0.1.101:80;\n"
KEYS = {"workers": "2", "upstream/b": "10.0.1.101:80", "upstream/a": "10.0.1.100:80"}


class Site:
    """A confd directory with one resource. `render` runs the command on it."""

    def __init__(self, folder: Path, endpoint: str) -> None:
        self.folder, self.endpoint = folder, endpoint
        self.dest = folder / "nginx.conf"
        for name in ("conf.d", "templates"):
            (folder / name).mkdir()
        self.template(TEMPLATE)
        self.resource()

    def template(self, text: str | bytes) -> None:
        raw = text if isinstance(text, bytes) else text.encode()
        (self.folder / "templates" / "nginx.tmpl").write_bytes(raw)

    def resource(self, **more: str) -> None:
        fields = {
            "src": '"nginx.tmpl"',
            "dest": f'"{self.dest}"',
            "prefix": '"/web"',
            "keys": '["/workers", "/upstream"]',
            **more,
        }
        lines = [f"{name} = {value}\n" for name, value in fields.items()]
        text = "[template]\n" + "".join(lines)
        (self.folder / "conf.d" / "nginx.toml").write_text(text, encoding="utf-8")

    def render(self, *words: str) -> tuple[int, str, str]:
        command = ("config", "render", f"--confdir={self.folder}", *words)
        return run(program, *command, env={"ETCDCTL_ENDPOINTS": self.endpoint})
