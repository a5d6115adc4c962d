title: The openstack command
base: osbase
packages: [python3-openstackclient, python3-osc-placement, python3-heatclient, python3-barbicanclient, python3-ironicclient, python3-octaviaclient]
