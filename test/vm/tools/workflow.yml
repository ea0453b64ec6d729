on: push
jobs:
  with-a-service:
    runs-on: here
    container: site:1
    services:
      site: { image: "site:1" }
    steps:
      - { run: wget -O - http://site/metrics, shell: sh }
      - { uses: "docker://site:1", with: { args: "wget -O - http://site/metrics" } }
  without:
    runs-on: here
    steps:
      - { uses: "docker://site:1", with: { args: "true" } }
