"""Cluster formation and recovery of RabbitMQ."""
