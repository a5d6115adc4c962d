# Builds images from Debian packages on one host. If that host is lost, another takes over.
variable "id" {
  type = string
}

variable "images" {
  type = list(string)
}

job "build" {
  id          = var.id
  name        = var.id
  type        = "batch"
  datacenters = ["*"]

  group "build" {
    # Report a failed build at once: retries would fail the same way.
    restart {
      attempts = 0
      mode     = "fail"
    }

    reschedule {
      attempts  = 0
      unlimited = false
    }

    task "build" {
      driver = "raw_exec"

      config {
        command = "/opt/bob/bin/bob-agent"
        args    = concat(["--part", "bob.images"], var.images)
      }

      # Docker's data directory supports overlays and has room for images. Layers stay cached as
      # bases for later images.
      env {
        BOB_CACHE = "/var/lib/docker/bob-build"
      }

      kill_timeout = "10s"

      # Two layers are built at a time. With 256 MB, unpacking a large package was OOM-killed.
      resources {
        cpu    = 200
        memory = 1024
      }
    }
  }
}
