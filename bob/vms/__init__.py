"""User actions on VMs. They need only OpenStack's APIs, so project members can use them too."""
