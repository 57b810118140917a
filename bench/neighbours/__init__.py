"""`./dev bench neighbours`: an ordinary client among heavy clients, on petcd and on etcd.

`combinations` draws what a seed runs, `trial` runs it on one cluster, and `command` compares the
servers. The Go program in `go_neighbours` contains all clients. See
contributing/neighbours.md.
"""
