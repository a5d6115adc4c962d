"""Disk images and appliances: unpacked, checked and read on the workstation."""
