#!/bin/sh
# Stands in for iscsiadm and multipath in the image: they must match the host's daemons.
exec nsenter --target 1 --mount "${0##*/}" "$@"
