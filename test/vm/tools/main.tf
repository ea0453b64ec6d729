# conda-forge installs the provider of kreuzwerker under this name.
terraform {
  required_providers {
    docker = { source = "hashicorp/docker" }
  }
}

data "docker_image" "site" { name = "site:1" }

resource "docker_volume" "data" { name = "tf_data" }

resource "docker_network" "local" { name = "tf_local" }

resource "docker_network" "swarm" {
  name   = "tf_swarm"
  driver = "overlay"
}

resource "docker_secret" "key" {
  name = "tf_key"
  data = base64encode("key")
}

resource "docker_container" "site" {
  name    = "tf_site"
  image   = data.docker_image.site.id
  restart = "unless-stopped"
  env     = ["A=b"]
  tmpfs   = { "/tmp" = "size=1m,noatime" }
  networks_advanced { name = docker_network.local.name }
  ports {
    internal = 80
    external = 8099
  }
  volumes {
    volume_name    = docker_volume.data.name
    container_path = "/data"
  }
}

resource "docker_service" "site" {
  name = "tf_site"
  task_spec {
    container_spec {
      image = "site:1"
      env   = { A = "b" }
      secrets {
        secret_id   = docker_secret.key.id
        secret_name = docker_secret.key.name
        file_name   = "key"
      }
      mounts {
        type   = "volume"
        source = "tf_files"
        target = "/files"
        volume_options { driver_name = "local" }
      }
    }
    networks_advanced { id = docker_network.swarm.id }
  }
  endpoint_spec {
    ports {
      target_port    = 80
      published_port = 8098
    }
  }
}
