"""Checks a cluster, and says what is wrong and what to do. Used by `petcd doctor` and the console.

    a `Source`  ->  examination  ->  Survey  ->  checks  ->  DoctorResponse

| Module | Purpose |
| --- | --- |
| `survey` | The facts about a cluster, and the `Source` protocol that supplies them |
| `examination` | Collects the facts from a source, compares hashes and builds the report |
| `checks` | The rules and their thresholds, without I/O |
| `texts` | The English text of each finding |
| `client_source`, `pages` | The source that uses the members' client URLs |

A member's own console uses the peer port as its source instead
(`petcd.server.hosting.doctor`).

Invariant: a check that lacks a fact is reported as not checked, never as passed.
"""
