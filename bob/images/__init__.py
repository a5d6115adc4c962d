"""Kolla-compatible container images, built from Debian packages without a Docker daemon.

An image is a chain of layers, one per recipe: `keystone` on `osbase` on `base`. A layer is the
upper directory of an overlay on the preceding layers, packed so that the same packages give the
same bytes.
"""
