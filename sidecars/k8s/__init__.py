"""What runs for a Kubernetes cluster: its replicas, its controller and its CSI plugin (ADR 44)."""
