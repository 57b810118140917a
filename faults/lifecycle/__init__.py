"""The lifecycle test: a production cluster's operations and failures, on real hosts under load.

Every command that changes petcd's state comes from the manual or from petcd's output. Other
commands only play the environment, by breaking or providing machines, or inspect the result.

* `site` runs the commands, and knows what the cluster should look like.
* `origins` creates a cluster, and `operations` and `failures` have the steps that follow.
* `sequences` lists or draws the steps, and `verdict` checks the cluster after them.
"""
