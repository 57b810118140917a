"""The health model behind `petcd doctor`, the console, the health metrics and the alert rules.

    a `Source`  ->  Survey  ->  checks  ->  causes and consequences  ->  advice  ->  DoctorResponse

| Module | Purpose |
| --- | --- |
| `survey` | The facts about a cluster (`wire.doctor`), and the `Source` that supplies them |
| `copies` | Which member or backup has the most recent data |
| `findings`, `texts` | The result of a check, and its English texts |
| `availability`, `checks` | The rules and their thresholds |
| `causes`, `repetition` | Which finding explains which, and which findings are the same |
| `advice`, `fallbacks` | The first commands for each finding, and the steps if those cannot help |
| `repairs` | The commands that end a condition whose cause is known |
| `rebuilding`, `recovery` | Which copy of the data is kept, and the steps that replace the others |
| `quorum`, `interruptions` | Which members the advice may stop without costing the quorum |
| `situation`, `steps` | The commands for clients and for hosts |
| `installed`, `pods` | Their conversion for `petcd apply` and for the Helm chart |
| `examination`, `report` | Collects the facts from a source, and builds the report from them |
| `gauges` | The metric of each fact |
| `client_source`, `pages` | The source that uses the members' client URLs |
| `hosts` | What the members' hosts know, over SSH |

A member's own console uses the peer port as its source instead (`petcd.server.health`).

Invariant: a check that lacks a fact is reported as not checked, never as passed.
"""
