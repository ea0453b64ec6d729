- hosts: localhost
  gather_facts: false
  collections: [community.docker]
  tasks:
    - docker_volume: { name: an_data }
    - docker_network: { name: an_local }
    - docker_network: { name: an_swarm, driver: overlay }
    - docker_secret: { name: an_key, data: key }
    - docker_container:
        name: an_site
        image: site:1
        memory: 64m
        restart_policy: unless-stopped
        networks: [{ name: an_local, aliases: [site] }]
        ports: ["8097:80", "127.0.0.1:8096:80"]
        volumes: ["an_data:/data:ro"]
        ulimits: ["nofile:1024:2048"]
    - docker_swarm_service:
        name: an_site
        image: site:1
        replicas: 2
        force_update: "{{ force | default(false) }}"
        networks: [an_swarm]
        secrets: [{ secret_name: an_key }]
        publish: [{ published_port: 8095, target_port: 80 }]
        mounts:
          [
            {
              type: bind,
              source: /usr/share,
              target: /share,
              readonly: true,
              propagation: rprivate,
            },
          ]
        limits: { memory: 64M }
        update_config: { parallelism: 1, delay: 1s }
