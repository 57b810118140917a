"""The functions of confd's templates."""

from datetime import UTC, datetime, timedelta, timezone

import dns.resolver
import pytest
from fake_dns import name_server

from petcd.config_render.dates import go_time, laid_out
from petcd.config_render.functions import FUNCTIONS, Keys
from petcd.go_template.execution import Template
from petcd.go_template.values import Source, TemplateError

VALUES = {
    "/app/upstream/app1": "10.0.1.100:80",
    "/app/upstream/app2": "10.0.1.101:80",
    "/app/name": "example",
    "/web/cust1/2": '{"IP": "10.0.0.2"}',
    "/web/cust2/1": '{"IP": "10.0.0.3", "n": 7}',
    "/web": "itself",
    "/list": '["a", 1.5]',
    "/webs/x": "another folder",
}


def rendered(text: str) -> str:
    functions = {**FUNCTIONS, **Keys(VALUES).functions()}
    return Template(Source("t", text=text), functions).execute()


@pytest.mark.parametrize(
    ("text", "wanted"),
    [
        ('{{getv "/app/name"}} {{getv "/none" "default"}}', "example default"),
        ('{{with get "/app/name"}}{{.Key}}={{.Value}}{{end}}', "/app/name=example"),
        ('{{range gets "/app/upstream/*"}}{{base .Key}} {{end}}', "app1 app2 "),
        ('{{range getvs "/app/*/*"}}{{.}} {{end}}', "10.0.1.100:80 10.0.1.101:80 "),
        ('{{getvs "/app/*"}} {{getvs "/app/upstream/app[1-1]"}}', "[example] [10.0.1.100:80]"),
        ('{{exists "/app/name"}} {{exists "/app"}}', "true false"),
        (
            '{{ls "/app"}} {{ls "/web/"}} {{ls "/app/name"}} {{ls "/x"}}',
            "[name upstream] [cust1 cust2] [name] []",
        ),
        ('{{lsdir "/app"}} {{lsdir "/web"}}', "[upstream] [cust1 cust2]"),
        ('{{dir "/a/b/c"}} {{dir "/a"}} {{dir "a"}} {{base "/a/b/"}}', "/a/b / . b"),
        ('{{$d := json (getv "/web/cust2/1")}}{{$d.IP}} {{$d.n}}', "10.0.0.3 7"),
        (r'{{(json "{\"a\": \"\\ud800x\"}").a}} {{jsonArray "[\"\\udcff\"]"}}', "\ufffdx [\ufffd]"),
        ('{{range jsonArray (getv "/list")}}{{.}};{{end}}', "a;1.5;"),
        ('{{$m := map "a" 1 "b" "x"}}{{index $m "a"}} {{$m.b}}', "1 x"),
        (
            '{{toUpper "a"}}{{toLower "B"}} {{contains "abc" "b"}} {{trimSuffix "a.b" ".b"}}',
            "Ab true a",
        ),
        ('{{replace "a-b-c" "-" "_" -1}} {{join (split "a,b" ",") "+"}}', "a_b_c a+b"),
        ('{{base64Encode "Value"}} {{base64Decode "VmFsdWU="}}', "VmFsdWU= Value"),
        ("{{add 7 2}} {{sub 7 2}} {{div -7 2}} {{mod -7 2}} {{mul 7 2}}", "9 5 -3 -1 14"),
        ('{{seq 1 (atoi "3")}} {{reverse (seq 1 3)}} {{parseBool "true"}}', "[1 2 3] [3 2 1] true"),
        ('{{sortByLength (split "ccc,a,bb" ",")}}', "[a bb ccc]"),
        ('{{range sortKVByLength (gets "/*")}}{{.Key}} {{end}}', "/web /list "),
        ('{{getenv "PETCD_NOT_SET" "x"}}{{getenv "PETCD_NOT_SET"}}', "x"),
        ('{{fileExists "/"}} {{fileExists "/no/such/file"}}', "true false"),
        ('{{lookupIP "127.0.0.1"}} {{lookupIPV6 "127.0.0.1"}}', "[127.0.0.1] []"),
    ],
)
def test_functions_do_what_confd_documents(text: str, wanted: str) -> None:
    assert rendered(text) == wanted


@pytest.mark.parametrize(
    ("text", "complaint"),
    [
        ('{{getv "/app/none"}}', 'there is no key /app/none; getv "/app/none" "..." has a default'),
        ('{{getv "/app"}}', 'there is no key /app; there are keys below it: gets "/app/*" has'),
        ('{{json "x"}}', "this value is not JSON"),
        ('{{json "[]"}}', "jsonArray"),
        ('{{atoi "x"}}', "atoi: 'x' is not a number"),
        ("{{div 1 0}}", "division by zero"),
        ('{{gets "/[a"}}', "has a bracket or backslash without its end"),
        ('{{map "a"}}', "map takes names and values in turn"),
    ],
)
def test_a_function_says_what_is_wrong_with_its_arguments(text: str, complaint: str) -> None:
    with pytest.raises(TemplateError) as error:
        rendered(text)
    assert str(error.value).startswith("t:1:3: ") and complaint in str(error.value)


def test_services_come_from_dns_in_a_fixed_order(monkeypatch: pytest.MonkeyPatch) -> None:
    zone = {"_mail._tcp.example.com": ["20 0 25 b.example.com.", "10 5 25 a.example.com."]}
    with name_server(zone) as (host, port):
        through = dns.resolver.Resolver(configure=False)
        through.nameservers, through.port = [host], port
        monkeypatch.setattr(dns.resolver, "default_resolver", through)
        text = '{{range lookupSRV "mail" "tcp" "example.com"}}{{.Target}}:{{.Port}} {{end}}'
        assert rendered(text) == "a.example.com.:25 b.example.com.:25 "
        assert rendered('{{lookupSRV "none" "tcp" "example.com"}}') == "[]"


def test_times_have_the_layouts_of_go() -> None:
    zone = timezone(timedelta(hours=-8), "PST")
    moment = datetime(2015, 1, 23, 13, 34, 56, 93250, zone)
    shown = {
        "Jan 2, 2006 at 3:04pm (MST)": "Jan 23, 2015 at 1:34pm (PST)",
        "2006-01-02T15:04:05Z07:00": "2015-01-23T13:34:56-08:00",
        "Monday, 02-Jan-06 15:04:05.000 -0700": "Friday, 23-Jan-15 13:34:56.093 -0800",
        "January _2 03 PM 002": "January 23 01 PM 023",
    }
    assert {layout: laid_out(moment, layout) for layout in shown} == shown
    assert go_time(moment).shown == "2015-01-23 13:34:56.09325 -0800 PST"
    year = Template(Source("t", text="{{.Year}} {{.UTC}}"), {}).execute(go_time(moment))
    assert year == "2015 2015-01-23 21:34:56.09325 +0000 UTC"
    assert laid_out(moment.astimezone(UTC), "Z07:00") == "Z"
