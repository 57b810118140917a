"""`./dev bench backup`: the cost of continuous backup, the loss in a disaster, and restore time."""
