"""Throwaway environments: VMs in a project that the robot deletes when it expires."""
