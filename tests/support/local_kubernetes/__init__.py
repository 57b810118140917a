"""A one-node Kubernetes cluster in private Linux namespaces, for the tests of the Helm chart.

node        starts the cluster (`node.sh`), and gives access to it
images      image archives that need neither a registry nor a build
pods        follows the pods of a namespace, and injects faults into them
release     one installation of the chart under write load, and its invariants
sequences   random sequences of operations on a release
"""
