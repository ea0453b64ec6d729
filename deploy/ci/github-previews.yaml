# Copy this file to .github/workflows/deploy.yaml, and edit the values under "env". It needs no
# stored secret (docs/deploy-from-ci.md). Each pull request gets a preview, which ends when the pull
# request closes. Each commit on the branch main is rolled out.
name: deploy
on:
  pull_request:
    types: [opened, reopened, synchronize, closed]
  push:
    branches: [main]
# The runs for one stack wait for each other.
concurrency: deploy-${{ github.event.number || 'main' }}
permissions:
  contents: read
  packages: write
  id-token: write
env:
  TSSWARM_HOST: https://api.example.com
  # Where npm gets tsswarm: its repository with the commit that your swarm runs, or a package's URL.
  TSSWARM_PACKAGE: git+https://git.example.com/tsswarm.git#COMMIT
  REGISTRY: ghcr.io
  STACK: shop
  SERVICE: web
  SITE: shop.example.com
  PREVIEWS: preview.example.com
  NUMBER: ${{ github.event.number }}
jobs:
  stack:
    # The pull requests of forks and of Dependabot get no preview.
    if: >-
      github.event_name == 'push' ||
      (github.event.pull_request.head.repo.full_name == github.repository &&
      github.event.pull_request.user.login != 'dependabot[bot]')
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - name: Install tsswarm
        run: command -v tsswarm || npm install --global --allow-git=all --allow-remote=all "$TSSWARM_PACKAGE"
      - if: github.event.action != 'closed'
        uses: actions/checkout@v4
        with:
          persist-credentials: false
      - name: Build and push the image
        if: github.event.action != 'closed'
        env:
          PASSWORD: ${{ github.token }}
        run: |
          image="$REGISTRY/${GITHUB_REPOSITORY,,}:$GITHUB_SHA"
          printf '%s' "$PASSWORD" | docker login --username "$GITHUB_ACTOR" --password-stdin "$REGISTRY"
          docker build --tag "$image" .
          docker push "$image"
          # The swarm pulls with its own login, because this one ends with the job.
          docker logout "$REGISTRY"
          echo "IMAGE=$image" >> "$GITHUB_ENV"
      - name: Deploy the preview
        if: github.event_name == 'pull_request' && github.event.action != 'closed'
        run: |
          tsswarm stack deploy --no-build --prune --timeout 30m --expires 3d \
            --route "$SERVICE=pr-$NUMBER.$PREVIEWS" "$STACK-pr-$NUMBER"
          echo "Preview: https://pr-$NUMBER.$PREVIEWS" >> "$GITHUB_STEP_SUMMARY"
      - name: End the preview
        if: github.event.action == 'closed'
        run: tsswarm stack expire "$STACK-pr-$NUMBER"
      - name: Roll out
        if: github.event_name == 'push'
        run: tsswarm stack deploy --no-build --prune --atomic --timeout 30m --route "$SERVICE=$SITE" "$STACK"
