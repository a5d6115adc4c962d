# Prints the tail of task logs from the given nodes' journals; see bob/services/journal.py.
variable "id" {
  type = string
}

variable "nodes" {
  type = string
}

# Script arguments: the separator after each log, the priority, bytes per log, then the identifiers.
variable "words" {
  type = list(string)
}

job "logs" {
  id          = var.id
  name        = var.id
  type        = "sysbatch"
  datacenters = ["*"]

  constraint {
    attribute = "${node.unique.name}"
    operator  = "set_contains_any"
    value     = var.nodes
  }

  group "read" {
    restart {
      attempts = 0
      mode     = "fail"
    }

    ephemeral_disk {
      size = 101
    }

    task "read" {
      driver = "raw_exec"

      config {
        command = "/bin/sh"
        args = concat(["-c", <<-END
          mark=$1 priority=$2 bytes=$3
          shift 3
          for name; do
            journalctl --quiet --all --output=cat --lines="$bytes" --identifier="$name" \
              PRIORITY="$priority" | tail --bytes="$bytes"
            printf %s "$mark"
          done
          END
        , "read"], var.words)
      }

      resources {
        cpu    = 10
        memory = 32
        memory_max = 256
      }
    }
  }
}
