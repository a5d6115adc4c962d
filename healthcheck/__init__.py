"""Monitors each node (`nodecheck`) and, from one server at a time, the cluster (`clustercheck`).

Both are Consul services with a single check, whose output is a table of findings and fixes. `bob
doctor` shows the same findings. The code follows sense -> decide -> act, and `decide` is pure.
"""
