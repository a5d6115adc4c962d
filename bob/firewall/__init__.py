"""The host firewall: the robot publishes one policy, and each agent turns it into nftables."""
