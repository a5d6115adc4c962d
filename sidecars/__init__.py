"""Programs that run in the tasks of services, with the Python of a host or a container.

They import nothing of `bob`. Outside `openstack` and `compute.emulated` they need only the standard
library. `bob/services/catalogue/scripts.py` ships each as one script.
"""
