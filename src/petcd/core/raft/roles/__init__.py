"""What a node does as follower, candidate and leader: elections, replication and reads."""
