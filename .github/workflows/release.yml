# Builds a release for each tag such as v1.0.0, and attaches its files to a draft release.
# CONTRIBUTING.md has the steps. The job that runs the project's code cannot write to the repository.
name: release

on:
  push:
    tags: ["v[0-9]*"]

permissions: {}

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    environment: release
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
      - uses: actions/setup-node@a0853c24544627f65ddf259abe73b1d18a591444 # v5.0.0
        with:
          node-version-file: .node-version
          package-manager-cache: false
      - name: Compare the tag with package.json
        run: |
          version=$(node -p 'require("./package.json").version')
          if [ "$GITHUB_REF_NAME" != "v$version" ]; then
            echo "::error::The tag is $GITHUB_REF_NAME, but package.json has the version $version."
            exit 1
          fi
      - run: npm ci --ignore-scripts
      - name: Build and sign
        env:
          SIGNING_KEY: ${{ secrets.RELEASE_SIGNING_KEY }}
        run: |
          if [ -n "$SIGNING_KEY" ]; then
            export TSSWARM_SIGNING_KEY="$RUNNER_TEMP/signing-key"
            trap 'rm -f "$TSSWARM_SIGNING_KEY"' EXIT
            (umask 077 && printf '%s\n' "$SIGNING_KEY" >"$TSSWARM_SIGNING_KEY")
          elif [ -e deploy/release-signers ]; then
            echo '::error::Upgrades would refuse an unsigned release. Set the secret RELEASE_SIGNING_KEY.'
            exit 1
          else
            echo '::warning::This release is unsigned, because the secret RELEASE_SIGNING_KEY is not set.'
          fi
          unset SIGNING_KEY
          npm run release
      - uses: actions/upload-artifact@b7c566a772e6b6bfb58ed0dc250532a479d7789f # v6.0.0
        with:
          name: release
          path: release/
          if-no-files-found: error
          retention-days: 7

  draft:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@37930b1c2abaa49bbe596cd826c3c89aef350131 # v7.0.0
        with:
          name: release
      - run: sha256sum --check SHA256SUMS
      - name: Create the draft
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          notes='CHANGELOG.md lists the changes.'
          [ -e SHA256SUMS.sig ] || notes="$notes This release is unsigned."
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --title "tsswarm ${GITHUB_REF_NAME#v}" --notes "$notes" ./*
