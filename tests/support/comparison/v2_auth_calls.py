"""Calls of /v2/auth, and of everything else while access control is on."""

import base64

from tests.support.comparison.v2_calls import FORM, JSON, Call, get, post, put

AUTH = "/v2/auth"


def signed(user: str) -> dict[str, str]:
    """The header of basic authentication for `name:password`."""
    return {"Authorization": "Basic " + base64.b64encode(user.encode()).decode()}


def auth(method: str, path: str, body: str | None = None, user: str = "") -> Call:
    """A call of /v2/auth."""
    headers = {**(JSON if body is not None else {}), **(signed(user) if user else {})}
    return Call(method, AUTH + path, body, headers)


def add(user: str, **more: str) -> Call:
    return auth("PUT", f"/users/{user}", f'{{"user":"{user}","password":"pw"}}', **more)


def as_user(user: str, call: Call) -> Call:
    """A call with credentials."""
    headers = dict(FORM) if call.form is not None else {}
    return call._replace(headers={**headers, **signed(user)})


USERS = [
    *(auth("GET", "/enable"), auth("GET", "/users"), auth("GET", "/users/"), auth("GET", "/roles")),
    *(auth("GET", "/users/none"), auth("DELETE", "/users/none"), auth("PUT", "/enable")),
    *(auth("DELETE", "/enable"), auth("POST", "/enable"), auth("GET", ""), auth("GET", "/nothing")),
    *(auth("GET", "/enable/"), auth("GET", "/users/a/b"), auth("POST", "/users"), add("ann")),
    *(auth("HEAD", "/users"), auth("POST", "/users/ann"), add("ann"), add("ann")),
    auth("PUT", "/users/bob", '{"user":"bob","roles":null}'),
    auth("PUT", "/users/bob", '{"user":"bob","password":"pw","roles":["root"]}'),
    auth("PUT", "/users/bob", '{"user":"bob","password":"pw","roles":["root"]}'),
    auth("PUT", "/users/bob", '{"user":"ann"}'),
    *(auth("PUT", "/users/bob", body) for body in ("", "{", "[]", '{"user":1}', '{"USER":"bob"}')),
    auth("PUT", "/users/bob", '{"user":"bob","grant":["root"]}'),
    auth("PUT", "/users/bob", '{"user":"bob","revoke":["none"]}'),
    auth("PUT", "/users/bob", '{"user":"bob","roles":["x"],"revoke":["root"]}'),
    auth("PUT", "/users/bob", '{"user":"bob","revoke":["root"]} and more'),
    auth("PUT", "/users/none", '{"user":"none","grant":["root"]}'),
    *(auth("GET", "/users/bob"), auth("GET", "/users"), auth("DELETE", "/users/bob")),
    *(auth("GET", "/users/bob"), add("<%26>")),
    auth("PUT", "/users/%3C%26%3E", '{"user":"<&>","password":"pw"}'),
    *(auth("GET", "/users/%3C%26%3E"), auth("DELETE", "/users/%3C%26%3E")),
]


def role(name: str, rest: str = "", user: str = "") -> Call:
    return auth("PUT", f"/roles/{name}", f'{{"role":"{name}"{rest}}}', user)


def kv(read: str, write: str) -> str:
    return f'{{"kv":{{"read":{read},"write":{write}}}}}'


ROLES = [
    *(auth("GET", "/roles/"), auth("GET", "/roles/root"), auth("GET", "/roles/none")),
    *(role("root"), auth("DELETE", "/roles/root"), auth("DELETE", "/roles/none")),
    role("all", ',"permissions":' + kv('["*"]', '["/*"]')),
    *(role("all", ',"grant":' + kv('["/*"]', "[]")), auth("GET", "/roles/all")),
    role("r", ',"permissions":' + kv('["/a/*"]', '["/a/*","/b"]')),
    *(role("r"), auth("GET", "/roles/r"), auth("PUT", "/roles/r", '{"role":"x"}')),
    auth("PUT", "/roles/r", "nothing"),
    role("r", ',"grant":' + kv('["/b"]', "null")),
    role("r", ',"grant":' + kv('["/b"]', "null")),
    role("r", ',"grant":' + kv("null", '["/b"]')),
    role("r", ',"grant":' + kv('["/c"]', "[]") + ',"revoke":' + kv('["/b"]', '["/a/*"]')),
    role("r", ',"revoke":' + kv('["/none"]', "[]")),
    role("r", ',"revoke":' + kv('["/c"]', "[]") + ',"permissions":' + kv('["/b"]', "[]")),
    role("root", ',"grant":' + kv('["/c"]', "[]")),
    role("none", ',"grant":' + kv('["/c"]', "[]")),
    *(auth("GET", "/roles/r"), role("empty"), auth("GET", "/roles/empty"), auth("GET", "/roles")),
    auth("PUT", "/users/ann", '{"user":"ann","grant":["r","empty"]}'),
    *(auth("GET", "/users/ann"), auth("GET", "/users")),
    auth("PUT", "/users/ann", '{"user":"ann","revoke":["empty"]}'),
    *(auth("DELETE", "/roles/empty"), auth("GET", "/roles/empty")),
]

ROOT_USER = "root:pw"
SWITCHED_ON = [
    *(put("/a/x", "value=1"), put("/b", "value=1"), put("/z", "value=1")),
    *(add("root"), auth("GET", "/users/root"), auth("PUT", "/enable"), auth("GET", "/enable")),
    *(auth("PUT", "/enable"), auth("PUT", "/enable", user=ROOT_USER), auth("GET", "/users")),
    *(auth("GET", "/users", user="ann:pw"), auth("GET", "/users", user="root:wrong")),
    *(auth("GET", "/roles", user=ROOT_USER), auth("GET", "/roles/guest", user=ROOT_USER)),
    *(get("/z"), put("/z", "value=2"), as_user("ann:pw", get("/z"))),
    *(as_user("ann:pw", get("/a/x")), as_user("ann:pw", put("/a/x", "value=2"))),
    *(as_user("ann:pw", get("/a/x?recursive=x")), as_user("ann:pw", put("/b", "value=2"))),
    *(as_user("ann:pw", get("/a/?recursive=true")), as_user("ann:pw", get("/b"))),
    *(as_user("ann:wrong", get("/a/x")), as_user("none:pw", get("/z"))),
    as_user("ann:pw", get("/")),
    auth("DELETE", "/roles/guest", user=ROOT_USER),
    *(get("/z"), put("/z", "value=3"), get("/z?wait=true"), as_user(ROOT_USER, get("/z"))),
    *(Call("POST", "/v2/stats/store"), Call("GET", "/v2/machines"), Call("GET", "/v2/members")),
    *(Call("DELETE", "/v2/members/1"), as_user("ann:pw", Call("DELETE", "/v2/members/1"))),
    as_user(ROOT_USER, Call("DELETE", "/v2/members/1")),
    *(auth("DELETE", "/users/root", user=ROOT_USER), auth("DELETE", "/enable")),
    *(auth("DELETE", "/enable", user="ann:pw"), auth("DELETE", "/enable", user=ROOT_USER)),
    *(get("/z"), auth("DELETE", "/enable"), auth("DELETE", "/users/root"), auth("PUT", "/enable")),
]
AUTH_SCRIPT = [*USERS, *ROLES, *SWITCHED_ON]
# ann may write there and not read.
VALUE_LEFT_OUT = as_user("ann:pw", put("/b", "value=2"))


def as_tom(call: Call) -> Call:
    return as_user("tom:pw", call)


PREPARED = [
    *(put("/dir/x", "value=1"), put("/one/x", "value=1"), add("root"), add("tom")),
    role("t", ',"permissions":' + kv('["/dir/*","/one"]', '["/dir/*","/one","/drop"]')),
    *(auth("PUT", "/users/tom", '{"user":"tom","grant":["t"]}'), role("gone")),
    role("guest", ',"permissions":' + kv('["/one"]', "[]")),
    *(auth("PUT", "/users/tom", '{"user":"tom","grant":["gone"]}'), auth("PUT", "/enable")),
    auth("DELETE", "/roles/gone", user=ROOT_USER),
]
# (call, petcd's status, etcd's)
DIFFERENCES = [
    (auth("GET", "/users/tom", user=ROOT_USER), 200, 404),
    (auth("PUT", "/users/tom", '{"user":"tom","grant":["none"]}', ROOT_USER), 404, 200),
    (role("odd", ',"permissions":' + kv('["a"]', "[]"), ROOT_USER), 400, 201),
    # A directory with all that is in it, where its keys are granted.
    (as_tom(get("/dir")), 200, 401),
    (as_tom(get("/dir?recursive=true")), 200, 401),
    (as_tom(post("/dir", "value=1")), 201, 401),
    # A permission for a single key applies to a file node.
    (as_tom(get("/one")), 401, 200),
    (get("/one?recursive=true"), 401, 200),
    (as_tom(post("/one", "value=1")), 401, 201),
    # A comparison requires read permission.
    (as_tom(put("/drop", "value=1")), 201, 201),
    (as_tom(put("/drop?prevValue=guess", "value=1")), 401, 412),
]
ENDING = [
    auth("DELETE", "/enable", user=ROOT_USER),
    auth("PUT", "/users/root", '{"user":"root","revoke":["root"]}'),
]
ROOT_AFTERWARDS = auth("GET", "/users/root")
