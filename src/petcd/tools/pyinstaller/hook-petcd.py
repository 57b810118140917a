"""The PyInstaller hook. PyInstaller prescribes the names of this file and of its variables."""

from petcd.tools.pyinstaller import PACKAGE, hidden_imports

hiddenimports = hidden_imports(PACKAGE)
datas = [(str(PACKAGE / "api/console/web"), "petcd/api/console/web")]
datas += [
    (str(script), str(script.parent.relative_to(PACKAGE.parent)))
    for script in PACKAGE.rglob("*.sh")
]
