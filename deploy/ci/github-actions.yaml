# Copy this file to .github/workflows/deploy.yaml. A pull request gets a comment with what it would
# change. Each commit on the branch main is built and deployed. The runner needs the programs tsswarm
# and gh. Store the address of a manager in the variable TSSWARM_HOST, and the certificates in the
# secrets that are named below.
name: deploy
on:
  pull_request:
  push:
    branches: [main]
# Deployments wait for each other. A pull request does not replace a waiting deployment.
concurrency: deploy-${{ github.ref }}
permissions:
  contents: read
  pull-requests: write
env:
  TSSWARM_HOST: ${{ vars.TSSWARM_HOST }}
  # The key stays outside of the checkout, so that no build can copy it into an image.
  TSSWARM_CERT_PATH: ${{ github.workspace }}.certificates
  CA: ${{ secrets.TSSWARM_CA }}
  CERTIFICATE: ${{ secrets.TSSWARM_CERTIFICATE }}
  KEY: ${{ secrets.TSSWARM_KEY }}
jobs:
  stack:
    runs-on: [self-hosted, tsswarm]
    steps:
      - uses: actions/checkout@v4
      - name: Write the certificates
        run: |
          umask 077
          mkdir -p "$TSSWARM_CERT_PATH"
          printf '%s\n' "$CA" > "$TSSWARM_CERT_PATH/ca.pem"
          printf '%s\n' "$CERTIFICATE" > "$TSSWARM_CERT_PATH/cert.pem"
          printf '%s\n' "$KEY" > "$TSSWARM_CERT_PATH/key.pem"
      - name: Post the plan as a comment
        if: github.event_name == 'pull_request'
        env:
          GH_TOKEN: ${{ github.token }}
          NUMBER: ${{ github.event.number }}
        # The exit code 2 means that there are changes. It is not an error.
        run: |
          plan=$(tsswarm stack plan --prune shop) || [ $? -eq 2 ]
          printf '```diff\n%s\n```\n' "$plan" | gh pr comment "$NUMBER" --body-file -
      - name: Build, deploy and wait
        if: github.event_name == 'push'
        run: tsswarm stack deploy --prune --atomic --timeout 10m shop
      - name: Remove the certificates
        if: always()
        run: rm -r "$TSSWARM_CERT_PATH"
