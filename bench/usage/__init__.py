"""`./dev bench usage`: the response times of `petcd usage` and `petcd top`, and their cost."""
