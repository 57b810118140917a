"""The functions of confd's templates."""

import random
import re
from datetime import datetime, timedelta, timezone

import dns.resolver
import pytest

from petcd.tools.config_render.dates import go_time
from petcd.tools.config_render.functions import FUNCTIONS, Keys
from petcd.tools.config_render.sorted_keys import SortedKeys
from petcd.tools.go_template.execution import Template
from petcd.tools.go_template.values import Source, TemplateError
from tests.support.dns.fake_dns import name_server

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
    functions = {**FUNCTIONS, **Keys(SortedKeys(VALUES)).functions()}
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
        ('{{getv "/app/none"}}', 'key /app/none does not exist; use getv "/app/none" "DEFAULT"'),
        (
            '{{getv "/app"}}',
            'key /app does not exist; to read the keys under it, use gets "/app/*"',
        ),
        ('{{json "x"}}', "the value is not valid JSON"),
        ('{{jsonArray "[NaN]"}}', "NaN is not a JSON number"),
        ("{{mul 1.5 2}}", "argument 1 must be int, not float64"),
        ('{{json "[]"}}', "jsonArray"),
        ('{{atoi "x"}}', "atoi: 'x' is not a number"),
        ("{{div 1 0}}", "division by zero"),
        ('{{gets "/[a"}}', "has an unclosed bracket"),
        ('{{map "a"}}', "map takes alternating keys and values"),
    ],
)
def test_a_function_reports_invalid_arguments(text: str, complaint: str) -> None:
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


PST = timezone(timedelta(hours=-8), "PST")
MOMENT_NS = int(datetime(2015, 1, 31, 13, 34, 56, tzinfo=PST).timestamp()) * 10**9 + 93_250_001
# The expected output of both tables was produced by Go 1.26 with confd's function definitions.
TIME_CASES = [
    (
        "{{.}} {{.UTC}}",
        "2015-01-31 13:34:56.093250001 -0800 PST 2015-01-31 21:34:56.093250001 +0000 UTC",
    ),
    ('{{.Format "Jan 2, 2006 at 3:04pm (MST)"}}', "Jan 31, 2015 at 1:34pm (PST)"),
    (
        '{{.Format "2006-01-02T15:04:05Z07:00"}} {{.UTC.Format "Z07:00"}}',
        "2015-01-31T13:34:56-08:00 Z",
    ),
    (
        '{{.Format "Monday, 02-Jan-06 15:04:05.000 -0700"}}',
        "Saturday, 31-Jan-15 13:34:56.093 -0800",
    ),
    (
        '{{.Format "January _2 03 PM 002 -07:00:00 Z070000 -07 .999999999"}}',
        "January 31 01 PM 031 -08:00:00 -080000 -08 .093250001",
    ),
    (
        '{{.Month}} {{printf "%02d %s %v %d" .Month .Month .Weekday .Weekday}}',
        "January 01 January Saturday 6",
    ),
    ("{{eq .Month 1}} {{lt .Weekday 6}} {{.Month.String}} {{.Location}}", "true false January PST"),
    ("{{if (.AddDate 0 0 1).Weekday}}not {{end}}Sunday", "Sunday"),
    (
        "{{.Year}} {{.Unix}} {{.UnixMilli}} {{.UnixMicro}} {{.UnixNano}}",
        "2015 1422740096 1422740096093 1422740096093250 1422740096093250001",
    ),
    ("{{.AddDate 0 1 0}}", "2015-03-03 13:34:56.093250001 -0800 PST"),
    ("{{.AddDate -1 -13 -40}}", "2012-11-21 13:34:56.093250001 -0800 PST"),
    ("{{.Add 3.6e12}}", "2015-01-31 14:34:56.093250001 -0800 PST"),
    (
        "{{.Truncate 864e11}} {{.Round 6e10}}",
        "2015-01-30 16:00:00 -0800 PST 2015-01-31 13:35:00 -0800 PST",
    ),
    ("{{$d := (.Add 54e11).Sub .}}{{$d}} {{$d.Hours}} {{$d.Milliseconds}}", "1h30m0s 1.5 5400000"),
    (
        "{{.Before (.Add 1)}} {{.After .}} {{.Equal .UTC}} {{.Compare (.Add 5)}}",
        "true false true -1",
    ),
    ("{{eq . (.Add 1)}} {{.IsZero}}", "false false"),
]
GO_CASES = [
    ('{{printf "%\u0663d" 1}}', "%!\u0663(int=1)d"),
    ("{{0_10}}", "8"),
    ('{{$x := split "b,aa,c" ","}}{{$_ := reverse $x}}{{$x}}', "[c aa b]"),
    ('{{$x := split "ccc,a,bb" ","}}{{$_ := sortByLength $x}}{{$x}}', "[a bb ccc]"),
    ('{{toUpper "Straße ﬁ ᾳ ǆ é"}}', "STRAßE ﬁ ᾼ Ǆ É"),
    ('{{toLower "İ ΟΔΟΣ É"}}', "i οδοσ é"),
    ('{{printf "%+q %q %+q" "é😀" "é" 233}}', '"\\u00e9\\U0001f600" "é" \'\\u00e9\''),
    ('{{len (json "null")}} {{json "null"}} {{jsonArray "null"}}', "0 map[] []"),
    ("{{mul 1e3 2}} {{seq 1 2.0}}", "2000 [1 2]"),
    ("{{add 9223372036854775807 1}} {{mul 4294967296 4294967296}}", "-9223372036854775808 0"),
]


@pytest.mark.parametrize(("text", "wanted"), TIME_CASES)
def test_times_behave_as_in_go(text: str, wanted: str) -> None:
    assert Template(Source("t", text=text), {}).execute(go_time(MOMENT_NS, PST)) == wanted


@pytest.mark.parametrize(("text", "wanted"), GO_CASES)
def test_functions_give_the_results_of_go(text: str, wanted: str) -> None:
    assert rendered(text) == wanted


def test_a_backslash_in_brackets_makes_a_character_literal() -> None:
    keys = Keys(SortedKeys(dict.fromkeys(("/d", "/1", "/b", "/-", "/]"), "")))
    for pattern, wanted in ((r"/[\d]", "/d"), (r"/[a\-c\]]", "/- /]"), ("/[a-c]", "/b")):
        assert [each.fields["Key"] for each in keys.pairs(pattern)] == wanted.split()


def test_a_month_can_also_be_used_as_its_name() -> None:
    template = Template(Source("t", text='{{toUpper .Month}} {{eq .Month "January"}}'), FUNCTIONS)
    assert template.execute(go_time(MOMENT_NS, PST)) == "JANUARY true"


@pytest.mark.parametrize("text", ["{{datetime.AddDate 9000 0 0}}", "{{datetime.Add 1e30}}"])
def test_a_time_out_of_range_is_a_template_error(text: str) -> None:
    with pytest.raises(TemplateError, match="outside the years 1 to 9999"):
        rendered(text)


def test_lookups_by_folder_agree_with_a_scan_of_all_keys() -> None:
    chance = random.Random(1)
    tokens = {"*": "[^/]*", "?": "[^/]", "[^a]": "[^a/]", "[/b]": "b", "\\/": "/", "\\*": r"\*"}
    tokens |= {each: each for each in ("/", "/a", "a", "b", "0", "-")}
    for _ in range(300):
        names = sorted(
            {"".join(chance.choices("//ab0-*", k=chance.randint(1, 5))) for _ in range(80)}
        )
        keys = Keys(SortedKeys(dict.fromkeys(names, "")))
        for _ in range(10):
            pattern = chance.choices(list(tokens), k=chance.randint(0, 5))
            whole = re.compile("".join([tokens[each] for each in pattern]))
            found = [each.fields["Key"] for each in keys.pairs("".join(pattern))]
            assert found == list(filter(whole.fullmatch, names)), pattern
        below = [name[3:].split("/") for name in names if name.startswith("/a/")]
        assert keys.names("/a/.") == sorted({parts[0] for parts in below})
        assert keys.folders("/a") == sorted({parts[0] for parts in below if len(parts) > 1})
