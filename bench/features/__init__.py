"""`./dev bench features`: the CPU time of features outside the core loads, beside their targets.

command      the options; starts `worker` with the build that is measured
worker       measures the rows, and prints the table
lab          the members, proxies and commands of a run, and their CPU time
rendering    the templates and processes of `petcd config render`
comparisons  the rows that compare petcd with a peer
scaling      the rows that compare a feature with itself at a tenth of the size
"""
