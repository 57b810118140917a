"""`./dev bench recipes`: the cost of each recipe at two sizes, and rates beside Redis Streams."""
