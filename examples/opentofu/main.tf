terraform {
  required_providers {
    openstack = {
      source  = "terraform-provider-openstack/openstack"
      version = "~> 3.4"
    }
  }
}

# The login and the CA come from the OS_* variables.
provider "openstack" {}

variable "name" {
  default = "example"
}

variable "image" {
  default = "Debian 13"
}

variable "flavor" {
  default = "small"
}

variable "public_key" {
  default = "~/.ssh/id_ed25519.pub"
}

variable "metadata" {
  type    = map(string)
  default = {}
}

data "openstack_networking_network_v2" "lan" {
  name = "lan"
}

resource "openstack_networking_network_v2" "private" {
  name = var.name
}

resource "openstack_networking_subnet_v2" "private" {
  name       = var.name
  network_id = openstack_networking_network_v2.private.id
  cidr       = "192.168.77.0/24"
}

resource "openstack_networking_router_v2" "router" {
  name                = var.name
  external_network_id = data.openstack_networking_network_v2.lan.id
}

resource "openstack_networking_router_interface_v2" "private" {
  router_id = openstack_networking_router_v2.router.id
  subnet_id = openstack_networking_subnet_v2.private.id
}

resource "openstack_networking_secgroup_v2" "ssh" {
  name = var.name
}

resource "openstack_networking_secgroup_rule_v2" "ssh" {
  security_group_id = openstack_networking_secgroup_v2.ssh.id
  direction         = "ingress"
  ethertype         = "IPv4"
  protocol          = "tcp"
  port_range_min    = 22
  port_range_max    = 22
}

resource "openstack_networking_port_v2" "vm" {
  network_id         = openstack_networking_network_v2.private.id
  security_group_ids = [openstack_networking_secgroup_v2.ssh.id]

  fixed_ip {
    subnet_id = openstack_networking_subnet_v2.private.id
  }
}

resource "openstack_networking_floatingip_v2" "vm" {
  pool       = data.openstack_networking_network_v2.lan.name
  port_id    = openstack_networking_port_v2.vm.id
  depends_on = [openstack_networking_router_interface_v2.private]
}

resource "openstack_compute_keypair_v2" "key" {
  name       = var.name
  public_key = file(pathexpand(var.public_key))
}

resource "openstack_compute_instance_v2" "vm" {
  name        = var.name
  image_name  = var.image
  flavor_name = var.flavor
  key_pair    = openstack_compute_keypair_v2.key.name
  metadata    = var.metadata

  network {
    port = openstack_networking_port_v2.vm.id
  }
}

resource "openstack_blockstorage_volume_v3" "data" {
  name = var.name
  size = 1
}

resource "openstack_compute_volume_attach_v2" "data" {
  instance_id = openstack_compute_instance_v2.vm.id
  volume_id   = openstack_blockstorage_volume_v3.data.id
}

output "address" {
  value = openstack_networking_floatingip_v2.vm.address
}
