# Unpacks the compute image on every host ahead of the service, during a cloud's first deployment.
variable "id" {
  type = string
}

variable "image" {
  type = string
}

variable "script" {
  type = string
}

job "unpack" {
  id          = var.id
  name        = var.id
  type        = "sysbatch"
  datacenters = ["*"]

  group "unpack" {
    restart {
      attempts = 1
      delay    = "2s"
      mode     = "fail"
    }

    task "unpack" {
      driver = "docker"
      user   = "root"

      config {
        image      = var.image
        entrypoint = ["/bin/sh"]
        args       = ["-c", var.script, "unpack", replace(replace(substr(var.image, -40, -1), "/", "-"), ":", "-")]
        volumes    = ["/var/lib/bob/compute:/host"]

        image_pull_timeout = "1h"
      }

      resources {
        cpu    = 100
        memory = 128
      }
    }
  }
}
