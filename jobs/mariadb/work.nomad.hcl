# Backup and restore work on database files, each part on its own node. Nothing is retried: the
# caller decides what to do if a node fails.
variable "id" {
  type = string
}

variable "image" {
  type = string
}

variable "script" {
  type = string
}

variable "parts" {
  type = list(object({
    name      = string
    node      = string
    memory    = number
    arguments = list(string)
    volumes   = list(string)
  }))
}

job "work" {
  id          = var.id
  name        = var.id
  type        = "batch"
  datacenters = ["*"]

  dynamic "group" {
    for_each = var.parts
    iterator = part
    labels   = [part.value.name]

    content {
      constraint {
        attribute = "${node.unique.name}"
        value     = part.value.node
      }

      restart {
        attempts = 0
        mode     = "fail"
      }

      reschedule {
        attempts  = 0
        unlimited = false
      }

      task "work" {
        driver = "docker"
        user   = "root" # runs the database tools as the database user

        config {
          image        = var.image
          network_mode = "host"
          command      = "/usr/bin/python3"
          args         = concat(["/local/backup.py"], part.value.arguments)
          volumes      = part.value.volumes
        }

        template {
          destination     = "local/backup.py"
          data            = var.script
          change_mode     = "noop"
          left_delimiter  = "<<<<"
          right_delimiter = ">>>>"
        }

        dynamic "template" {
          for_each = ["ca", "cert", "key"]
          iterator = half

          content {
            destination = "secrets/${half.value}.pem"
            data        = "{{ with nomadVar \"nomad/jobs/${var.id}\" }}{{ .${half.value} }}{{ end }}"
            perms       = "0600"
            change_mode = "noop"
          }
        }

        kill_timeout = "10s"

        resources {
          cpu    = 200
          memory = part.value.memory
        }
      }
    }
  }
}
