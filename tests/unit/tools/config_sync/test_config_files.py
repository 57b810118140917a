"""How configuration files become keys, and which files are rejected."""

from pathlib import Path

import pytest

from petcd.tools.config_sync.files import BadFiles, read_keys

TYPED = {"a/no": "no", "a/zip": "010", "a/v": "1.10", "l/0": "x", "l/1/y": "true", "e": "[]"}


def keys_of(*paths: Path, warnings: list[str] | None = None) -> dict[str, str]:
    pairs = read_keys(
        [str(path) for path in paths], b"", ([] if warnings is None else warnings).append
    )
    return {pair.key.decode(): pair.value.decode() for pair in pairs}


def written(path: Path, text: str) -> Path:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(text.encode())
    return path


@pytest.mark.parametrize(
    ("name", "text", "expected"),
    [
        ("a.yaml", "a:\n  no: no\n  zip: 010\n  v: 1.10\nl: [x, {y: true}]\ne: []\n", TYPED),
        ("a.json", '{"a":{"no":"no","zip":"010","v":1.10},"l":["x",{"y":true}],"e":[]}', TYPED),
        ("a.toml", 'l = ["x", {y = true}]\ne = []\n[a]\nno = "no"\nzip = "010"\nv = 1.10', TYPED),
        (
            "a.toml",
            'l = ["x", {y = true}]\ne = []\nm = 0o644\n[a]\nno = "no"\nzip = "010"\nv = 1.10',
            TYPED | {"m": "0o644"},
        ),
        (
            "a.yml",
            "a: ~\nb:\nc: null # why\nd: |\n  x\n",
            {"a": "~", "b": "", "c": "null", "d": "x\n"},
        ),
        (
            "a.yaml",
            "a: &a {x: 1, y: 1}\nb: {y: 2, <<: *a}",
            {"a/x": "1", "a/y": "1", "b/x": "1", "b/y": "2"},
        ),
        ("a.yaml", "a: &a ''\nb: {c: '', d: *a}", {"a": "", "b/c": "", "b/d": ""}),
        (".env", r"A='a\b' # \\" + "\n" + r"B=\\c", {"A": r"a\b", "B": r"\\c"}),
        ("a.json", '{"a": null, "b": 1E3, "c": -0}', {"a": "null", "b": "1E3", "c": "-0"}),
        (
            ".env",
            "export A=010 # why\n\nB='x y'\nC=${HOME}\nD=",
            {"A": "010", "B": "x y", "C": "${HOME}", "D": ""},
        ),
    ],
)
@pytest.mark.parametrize("from_windows", [False, True])
def test_scalars_stay_as_typed(tmp_path, name, text, expected, from_windows) -> None:
    text = "\ufeff" + text.replace("\n", "\r\n") if from_windows else text
    assert keys_of(written(tmp_path / name, text)) == expected


@pytest.mark.parametrize(
    "typed",
    [
        "7",
        "-7",
        "+7",
        "-0",
        "1_000",
        "-1_0",
        "0xFF",
        "0b1",
        "1_0.50",
        "+inf",
        "07:32:00",
        "1979-05-27 07:32:00Z",
    ],
)
def test_toml_numbers_and_dates_stay_as_typed(tmp_path: Path, typed: str) -> None:
    for text, key in ((f"a={typed}", "a"), (f"a=[{typed}]", "a/0"), (f"a=[#\n{typed}]", "a/0")):
        assert keys_of(written(tmp_path / "a.toml", text)) == {key: typed}


@pytest.mark.parametrize(
    ("name", "text", "message"),
    [
        ("a.yaml", "a: {x: 1}\n\na: {y: 1}", ":3: 'a' is already set in line 1"),
        ("a.yaml", "a/b: 1\na:\n  b: 2", r":3: a/b is already set at .*a.yaml:1"),
        ("a.yaml", "a: 1\n---\nb: 2", ":3: a second document"),
        ("a.yaml", "a: 1\nb: !vault x", ":2: the tag !vault"),
        ("a.yaml", "a: 1\nb: {{ x }}", ":2: a name must be text"),
        ("a.yaml", "a: 1\ncolor: #fff", ":2: # starts a comment"),
        ("a.yaml", "a: 1\npassword: &x7", ":2: & starts an anchor"),
        ("a.yaml", "a: 1\npool: {size:10}", ":2: 'size:10' has no value"),
        ("a.yaml", "a: 1\ngreeting: {name}", ":2: 'name' has no value"),
        ("a.yaml", "a:\n\tb: 2", ":2: .* not tabs"),
        ("a.yaml", "a: 1\nb: \x01", ":2: "),
        ("a.yaml", "a: &a [*a]", "in a cycle"),
        ("a.yaml", "A=1", ":1: the top level"),
        ("a.yaml", "a:\n  /b: 1", ":2: 'a//b' is not a key path"),
        ("a.yaml", "# nothing\n", "has no settings"),
        (
            "a.json",
            '{"a": {"x": "\\":"},\n"b": [{"c": 1}],\n"a": {}}',
            ":3: 'a' is already set in line 1",
        ),
        ("a.json", '{"NaN": 1,\n"a": NaN}', ":2: NaN"),
        ("a.json", '{"a": "\\ud800"}', ":1: .* not valid Unicode"),
        ("a.json", "{}", "has no settings"),
        ("a.toml", "a = 1\na = 2\n", ":2: "),
        ("a.toml", '"a/b" = 1\n[a]\n# b = 0\nb = 2', r":4: a/b is already set at .*a.toml:1"),
        ("a.env", "A=1\n\n\nA=2", r":4: A is already set at .*a.env:1"),
        ("a.env", "A=1\nB\n", ":2: expected NAME=VALUE"),
        ("a.env", 'A=1\nB="open\n', ":2: expected NAME=VALUE"),
        ("a.env", "A=1\n" + r"B='a\b\\c'", ":2: .* one backslash or two"),
        ("a.ini", "a=1", "unknown format"),
    ],
)
def test_bad_input_is_rejected_with_its_place(tmp_path, name, text, message) -> None:
    with pytest.raises(BadFiles, match=f"{name}.*{message}"):
        keys_of(written(tmp_path / name, text))


def test_the_paths_in_a_folder_become_part_of_the_keys(tmp_path: Path) -> None:
    for name in ("pay/db.YAML", ".git/a.yaml", ".gitlab-ci.yml", "README.md"):
        written(tmp_path / name, "port: 1")
    written(tmp_path / "pay/.env", "A=1")
    warnings: list[str] = []
    assert keys_of(tmp_path, warnings=warnings) == {"pay/A": "1", "pay/db/port": "1"}
    assert ["README.md" in text for text in warnings] == [True]
    written(tmp_path / "pay.json", '{"db":\n{"port": 2}}')
    with pytest.raises(BadFiles, match=r"pay.json:2: pay/db/port is already set at .*db.YAML:1"):
        keys_of(tmp_path)


@pytest.mark.parametrize(("target", "message"), [(".", "contains it"), ("gone", "No such file")])
def test_a_link_that_leads_nowhere_is_rejected(tmp_path: Path, target: str, message: str) -> None:
    written(tmp_path / "a.yaml", "a: 1")
    (tmp_path / "link").symlink_to(target)
    with pytest.raises(BadFiles, match=message):
        keys_of(tmp_path)
