"""`./dev bench aging`: months of use in minutes, judged by counted bytes.

site       a cluster whose time passes in steps, and its restarts and membership changes
workload   what the applications write between two steps
life       months of that workload, and what must level off
rates      steady writes under a small quota
pages      the defragmented file for single value sizes
verdicts   what a scenario is given, and what it reports

limited_site    a site on small, real file systems
planned_disks   months on disks of the documented size
"""
