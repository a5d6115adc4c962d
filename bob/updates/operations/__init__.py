"""The robot's operations that update hosts and balance VMs."""
