name: Release

# docs/contributing/releasing.md describes this workflow. npm trusts it by its file name, so do not rename it.
on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+"]

permissions: {}

concurrency:
  group: release

jobs:
  # All other jobs need this one. A fork does not inherit the variable, so nothing runs there.
  check:
    if: vars.PUBLISH_RELEASES == 'true'
    permissions:
      contents: read
    uses: ./.github/workflows/ci.yml

  # The build runs the dependencies' code, so it gets no credentials. A .deb has to be built on its own architecture.
  build:
    needs: check
    strategy:
      matrix:
        include:
          - { runner: ubuntu-24.04, parts: "npm,deb,chart,site,image" }
          - { runner: ubuntu-24.04-arm, parts: deb }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 30
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/setup-node@8fccf151e3ba8038c300f83b40c8fd1e94f9c5ce # v7.2.0
        with:
          node-version: 26
          # The .deb bundles this Node, which therefore has to have all security fixes.
          check-latest: true
          package-manager-cache: false
      - if: contains(matrix.parts, 'image')
        run: sudo apt-get update && sudo apt-get install --yes buildah skopeo
      - run: npm ci
      - run: npm run release -- --out release --only "$PARTS"
        env:
          PARTS: ${{ matrix.parts }}
          # With overlay, buildah can copy attributes into a layer that rootless Docker cannot unpack.
          STORAGE_DRIVER: vfs
          DEBFULLNAME: ${{ vars.DEBFULLNAME }}
          DEBEMAIL: ${{ vars.DEBEMAIL }}
      - uses: actions/upload-artifact@cf430e030ddbb5b0abf93d22962f4752f3646cd9 # v7.0.2
        with:
          name: release-${{ matrix.runner }}
          path: release/jangada*
          if-no-files-found: error
          overwrite: true

  # This job installs no dependency, because it has the credentials.
  publish:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    environment: release
    permissions:
      contents: write # the GitHub release
      packages: write # the image and the chart, if they are at ghcr.io
      id-token: write # npm's trusted publishing and provenance
    outputs:
      newest: ${{ steps.publish.outputs.newest }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          # The other tags show whether this is the newest version.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@8fccf151e3ba8038c300f83b40c8fd1e94f9c5ce # v7.2.0
        with:
          node-version: 26
          check-latest: true
          package-manager-cache: false
      - uses: actions/download-artifact@9000827ccba6bdab643e8b6fd33ac0654aef8333 # v8.0.2
        with:
          pattern: release-*
          merge-multiple: true
          path: release
      - name: Log in to the OCI registry
        run: |
          host=$(jq --raw-output '.image | split("/")[0]' packaging/names.json)
          echo "REGISTRY_AUTH_FILE=$REGISTRY_AUTH_FILE" >> "$GITHUB_ENV"
          # GitHub's token must not go to another registry.
          if [ "$host" = ghcr.io ]; then REGISTRY_USER=$GITHUB_ACTOR REGISTRY_PASSWORD=$GH_TOKEN; fi
          : "${REGISTRY_PASSWORD:?set the secrets REGISTRY_USER and REGISTRY_PASSWORD for $host}"
          skopeo login --username "$REGISTRY_USER" --password-stdin "$host" <<< "$REGISTRY_PASSWORD"
          helm registry login --username "$REGISTRY_USER" --password-stdin "$host" <<< "$REGISTRY_PASSWORD"
        env:
          GH_TOKEN: ${{ github.token }}
          REGISTRY_AUTH_FILE: ${{ runner.temp }}/registry-auth.json
          REGISTRY_USER: ${{ secrets.REGISTRY_USER }}
          REGISTRY_PASSWORD: ${{ secrets.REGISTRY_PASSWORD }}
      - id: publish
        run: npm run release -- --out release --publish
        env:
          GH_TOKEN: ${{ github.token }}

  site:
    needs: publish
    if: needs.publish.outputs.newest == 'true'
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    environment:
      name: github-pages
      url: ${{ steps.deploy.outputs.page_url }}
    permissions:
      pages: write
      id-token: write # GitHub Pages checks which workflow deploys
    steps:
      - uses: actions/download-artifact@9000827ccba6bdab643e8b6fd33ac0654aef8333 # v8.0.2
        with:
          name: release-ubuntu-24.04
      - run: mkdir site && tar -xzf jangada-site-*.tar.gz --strip-components=1 -C site
      # Each attempt has its own artifact, because the deployment refuses two with one name.
      - uses: actions/upload-pages-artifact@184611a949513b20f61dfa428290541c8711cfdf # v5.0.1
        with:
          name: site-${{ github.run_attempt }}
          path: site
      - id: deploy
        uses: actions/deploy-pages@368f82528645a54fb793d4d04e342629a3f51346 # v5.0.1
        with:
          artifact_name: site-${{ github.run_attempt }}
