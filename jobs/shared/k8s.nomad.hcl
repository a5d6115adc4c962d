# One replica of a Kubernetes control plane. As a system job, it stays on its host through a drain.
variable "id" { type = string }
variable "node" { type = string }
variable "image" { type = string }
variable "revision" { type = string }
variable "unpack" { type = list(string) }
variable "words" { type = list(string) }
variable "scripts" { type = map(string) }

job "k8s" {
  id          = var.id
  name        = var.id
  type        = "system"
  datacenters = ["*"]

  # Below the cloud's own services, which it must never preempt.
  priority = 45

  meta {
    revision = var.revision
  }

  constraint {
    attribute = "${node.unique.name}"
    value     = var.node
  }

  group "replica" {
    # No deployments: the robot restarts replicas in turn, and judges their health.
    update {
      max_parallel = 0
    }

    restart {
      attempts = 5
      interval = "1m"
      delay    = "3s"
      mode     = "delay"
    }

    task "unpack" {
      driver = "docker"
      user   = "root"

      lifecycle {
        hook = "prestart"
      }

      config {
        image              = var.image
        entrypoint         = ["/bin/sh"]
        args               = var.unpack
        network_mode       = "none"
        volumes            = ["/var/lib/bob/k8s:/host"]
        image_pull_timeout = "1h"
      }

      resources {
        cpu    = 20
        memory = 128
      }
    }

    task "replica" {
      driver       = "raw_exec"
      kill_signal  = "SIGTERM"
      kill_timeout = "30s"

      config {
        command = "python3"
        args    = var.words
      }

      dynamic "template" {
        for_each = var.scripts

        content {
          destination     = "local/${template.key}.py"
          data            = template.value
          change_mode     = "noop"
          left_delimiter  = "<<<<"
          right_delimiter = ">>>>"
        }
      }

      # What an idle replica takes. Its programs are systemd units with limits of their own.
      resources {
        cpu    = 50
        memory = 512
      }
    }
  }
}
