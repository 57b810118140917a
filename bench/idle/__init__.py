"""`./dev bench idle`: the traffic, CPU time, wake-ups and disk writes of idle members."""
