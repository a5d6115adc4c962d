"""Programs that run in service tasks, on the Python of the host or of a container.

They import nothing from `bob`. Outside `openstack` and `compute.emulated` they need only the
standard library. `bob/services/catalogue/scripts.py` ships each as one script.
"""
