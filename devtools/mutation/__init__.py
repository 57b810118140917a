"""Mutation testing (`./dev mutate`): checks that the tests and the simulator catch injected bugs.

    mutant          the value types
    patches         makes a mutant from a unified diff
    generator       makes mutants from the syntax tree, and samples them
    workspace       the temporary copy of the checkout, and the processes that run in it
    pytest_process  controls pytest, in which pytest_plugin runs
    code_swap       mutates a process that has already imported the code
    testing         finds a test that catches a mutant
    line_map        knows which tests execute each line
    simulation      finds the simulator runs that catch a mutant; sim_process executes them
    checks          runs the checks in order, and decides the verdict

A failure counts only if the same test or run passes on the unmutated code.
"""
