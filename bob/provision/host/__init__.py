"""The steps, run over SSH, that turn a host into a cluster member.

- `packages`: find and install missing packages
- `fitness`: check that the host may join
- `ports`: check that the other hosts can reach it
- `setup`: configure it for this cluster
"""
