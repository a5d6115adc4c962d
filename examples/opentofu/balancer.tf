# With `-var balancer=true`, a load balancer in front of the VM. It needs `bob deploy lb`.
variable "balancer" {
  default = false
}

variable "port" {
  default = 80
}

resource "openstack_lb_loadbalancer_v2" "web" {
  count         = var.balancer ? 1 : 0
  name          = var.name
  vip_subnet_id = openstack_networking_subnet_v2.private.id
}

resource "openstack_lb_listener_v2" "web" {
  count           = var.balancer ? 1 : 0
  loadbalancer_id = openstack_lb_loadbalancer_v2.web[0].id
  protocol        = "TCP"
  protocol_port   = var.port
}

resource "openstack_lb_pool_v2" "web" {
  count       = var.balancer ? 1 : 0
  listener_id = openstack_lb_listener_v2.web[0].id
  protocol    = "TCP"
  lb_method   = "LEAST_CONNECTIONS"
}

resource "openstack_lb_member_v2" "vm" {
  count         = var.balancer ? 1 : 0
  pool_id       = openstack_lb_pool_v2.web[0].id
  address       = openstack_networking_port_v2.vm.all_fixed_ips[0]
  protocol_port = var.port
}

resource "openstack_lb_monitor_v2" "web" {
  count       = var.balancer ? 1 : 0
  pool_id     = openstack_lb_pool_v2.web[0].id
  type        = "TCP"
  delay       = 10
  timeout     = 5
  max_retries = 1
}

resource "openstack_networking_secgroup_rule_v2" "from_balancer" {
  count             = var.balancer ? 1 : 0
  security_group_id = openstack_networking_secgroup_v2.ssh.id
  direction         = "ingress"
  ethertype         = "IPv4"
  protocol          = "tcp"
  port_range_min    = var.port
  port_range_max    = var.port
  remote_ip_prefix  = openstack_networking_subnet_v2.private.cidr
}

resource "openstack_networking_floatingip_v2" "web" {
  count      = var.balancer ? 1 : 0
  pool       = data.openstack_networking_network_v2.lan.name
  port_id    = openstack_lb_loadbalancer_v2.web[0].vip_port_id
  depends_on = [openstack_networking_router_interface_v2.private]
}

output "balancer" {
  value = one(openstack_networking_floatingip_v2.web[*].address)
}
