"""The lifecycle test: a production cluster's operations and failures, on real hosts under load.

Every command that changes petcd's state comes from the manual or from petcd's output. Other
commands only play the environment, by breaking or providing machines, or inspect the result.

* `site` has the hosts, and knows what the cluster should look like.
* `admin` follows the manual, and `rollout` runs and interrupts one `petcd apply`.
* `origins` creates a cluster. `operations`, `failures`, `disasters`, `returns`, `mistakes` and
  `without_apply` have the steps that follow.
* `sequences` lists or draws the steps, and `verdict` and `exposure` check the hosts after them.
"""
