"""Properties of the reports for generated clusters."""

import re
from collections import Counter

import pytest

from petcd.doctor.report import report_of
from petcd.wire.doctor import DoctorResponse, Step
from tests.support.tools.generated_surveys import Drawn, draw

Cases = list[tuple[int, Drawn, DoctorResponse]]
SEEDS = range(1000)


@pytest.fixture(scope="module")
def cases() -> Cases:
    drawn = {seed: draw(seed) for seed in SEEDS}
    return [(seed, each, report_of(each.survey, each.options)) for seed, each in drawn.items()]


def steps_of(report: DoctorResponse) -> list[Step]:
    return [step for each in report.findings for step in each.commands + each.fallback]


def interrupted(report: DoctorResponse) -> set[str]:
    names = set()
    for step in steps_of(report):
        if re.search("systemctl (stop|restart)|set-aside|petcd recover", step.command):
            names.add(step.host)
        elif found := re.search(r"(?:delete pod db-|member remove )(\d)", step.command):
            names.add(f"m{found[1]}")
    return names


def test_no_advice_costs_the_quorum_even_if_all_steps_run_at_once(cases: Cases) -> None:
    restarts = 0
    for seed, drawn, report in cases:
        is_visible = any(each.has_leader for each in drawn.survey.members)
        ends_wrong_history = any(
            each.check == "history" and (drawn.is_empty or "you give up all" in each.fallback_if)
            for each in report.findings
        )
        if is_visible and not ends_wrong_history:
            assert len(drawn.voting - interrupted(report)) >= drawn.quorum, f"seed {seed}"
            restarts += bool(drawn.voting & interrupted(report))
    assert restarts > len(cases) / 50, "a cluster with a spare member must get its restarts"


def test_installed_hosts_get_no_generated_shell(cases: Cases) -> None:
    for seed, drawn, report in cases:
        if drawn.survey.is_installed:
            for step in steps_of(report):
                assert not re.search(r"sudoedit|printf|curl|\$\(|\|\|", step.command), (
                    f"seed {seed}"
                )


def test_the_evidence_from_a_host_appears_once(cases: Cases) -> None:
    for seed, _, report in cases:
        text = " ".join(each.problem for each in report.findings)
        counts = Counter(re.findall(r"the unit on h\d|h\d differs", text))
        assert set(counts.values()) <= {1}, f"seed {seed}"


def test_an_effect_does_not_repeat_the_evidence_of_its_cause(cases: Cases) -> None:
    for seed, _, report in cases:
        for each in report.findings:
            details = {param.name: param.value for param in each.params}.get("details")
            if each.kind != "consequence":
                cause = each
            elif details and "as above" not in details:
                assert details not in cause.problem.partition("Details:")[2], f"seed {seed}"
