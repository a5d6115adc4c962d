"""What people do with their VMs. It needs only OpenStack's APIs, so project members can too."""
