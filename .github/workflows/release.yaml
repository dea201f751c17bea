# Publishes images, the wheel, the Helm chart and the single manifest for a tag such as v0.4.0.
# It does nothing until the variable IMAGE_REGISTRY is set: see deploy/DESIGN.md#publish-a-release.
name: release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
defaults:
  run:
    shell: bash
env:
  REGISTRY: ${{ vars.IMAGE_REGISTRY }}

jobs:
  build:
    if: vars.IMAGE_REGISTRY != ''
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-python@v7
        with:
          python-version: "3.15"
      - uses: azure/setup-helm@v5
      - name: Check that the tag is the version of the package
        run: grep --line-regexp --fixed-strings "__version__ = \"${GITHUB_REF_NAME#v}\"" raftudp/version.py
      - name: Build the wheel and the source archive
        run: |
          pip install hatchling
          python -m hatchling build
      - name: Package the chart and the manifest with the published images
        id: package
        run: |
          version=${GITHUB_REF_NAME#v}
          sed -i "s|localhost:5001|$REGISTRY|; s|tag: latest|tag: \"$version\"|" deploy/chart/values.yaml
          helm package deploy/chart --version "$version" --app-version "$version" --destination kubernetes
          sed -E "s|localhost:5001/([a-z]+):latest|$REGISTRY/\1:$version|" deploy/raftudp.yaml >kubernetes/raftudp.yaml
          cp deploy/backups.sh deploy/chart/monitoring/* kubernetes/
      - uses: actions/upload-artifact@v7
        with:
          name: release
          path: |
            dist
            kubernetes

  test:
    if: vars.IMAGE_REGISTRY != ''
    strategy:
      matrix:
        stage: [standard, long, kubernetes]
    uses: ./.github/workflows/stage.yaml
    with:
      stage: ${{ matrix.stage }}

  second-tier:
    if: vars.IMAGE_REGISTRY != ''
    uses: ./.github/workflows/scheduled.yaml

  publish:
    needs: [build, test, second-tier]
    runs-on: ubuntu-latest
    permissions:
      contents: write
      packages: write
    steps:
      - uses: actions/checkout@v7
      - uses: actions/download-artifact@v8
        with:
          name: release
      - uses: azure/setup-helm@v5
      - uses: docker/setup-qemu-action@v4
      - uses: docker/setup-buildx-action@v4
      - name: Sign in to the registry
        env:
          USERNAME: ${{ vars.REGISTRY_USERNAME || github.actor }}
          PASSWORD: ${{ secrets.REGISTRY_PASSWORD || github.token }}
        run: |
          docker login "${REGISTRY%%/*}" --username "$USERNAME" --password-stdin <<<"$PASSWORD"
          helm registry login "${REGISTRY%%/*}" --username "$USERNAME" --password-stdin <<<"$PASSWORD"
      - name: Publish the images and the chart
        run: |
          for image in servidor cliente; do
            docker buildx build --push --platform linux/amd64,linux/arm64 --target "$image" \
              --tag "$REGISTRY/$image:${GITHUB_REF_NAME#v}" .
          done
          helm push kubernetes/*.tgz "oci://$REGISTRY"
      - name: Create the release
        env:
          GH_TOKEN: ${{ github.token }}
        run: gh release create "$GITHUB_REF_NAME" --generate-notes dist/* kubernetes/*

  package-index:
    if: vars.PUBLISH_WHEELS == 'true'
    needs: publish
    runs-on: ubuntu-latest
    environment: release
    permissions:
      id-token: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: release
      - uses: pypa/gh-action-pypi-publish@release/v1
