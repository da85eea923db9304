# Publishes the version of a tag such as v1.2.3: the framework's distributions, the images, the Helm chart and the site.
# This workflow has not run yet. "Releasing" in CONTRIBUTING.md says what to set up first.
name: Release

on:
  push:
    tags: ["v*"]

permissions: {}

concurrency: release

jobs:
  # Only the jobs that publish can write, and they install none of the project's dependencies on the runner.
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@v6
        with: {persist-credentials: false}
      - uses: actions/setup-python@v6
        with: {python-version-file: .python-version}
      - run: python -m tests.repository.checks.versions "$GITHUB_REF_NAME"
      - run: make wheel docs
      - run: helm package k8s/chart --destination build/chart
      - uses: actions/upload-artifact@v6
        with: {name: distributions, path: dist, if-no-files-found: error}
      - uses: actions/upload-artifact@v6
        with: {name: chart, path: build/chart, if-no-files-found: error}
      - uses: actions/upload-pages-artifact@v4
        # The other jobs may wait for an approval.
        with: {path: build/site, retention-days: 30}

  checks:
    permissions:
      contents: read
    uses: ./.github/workflows/ci.yml

  images:
    needs: [build, checks]
    strategy:
      matrix:
        include:
          - {target: service, suffix: ""}
          - {target: tools, suffix: -tools}
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    environment: release
    permissions:
      contents: read
      packages: write
    steps:
      - uses: actions/checkout@v6
        with: {persist-credentials: false}
      - uses: docker/setup-qemu-action@v4
      - uses: docker/setup-buildx-action@v4
      - uses: docker/login-action@v4
        with:
          registry: ghcr.io
          username: ${{ github.actor }}
          password: ${{ github.token }}
      - uses: docker/metadata-action@v6
        id: metadata
        with:
          images: ghcr.io/${{ github.repository }}${{ matrix.suffix }}
          tags: |
            type=semver,pattern={{version}}
            type=sha
      - uses: docker/build-push-action@v7
        with:
          context: .
          file: deploy/Dockerfile
          target: ${{ matrix.target }}
          platforms: linux/amd64,linux/arm64
          push: true
          tags: ${{ steps.metadata.outputs.tags }}
          labels: ${{ steps.metadata.outputs.labels }}

  chart:
    needs: images
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    environment: release
    permissions:
      packages: write
    steps:
      - uses: actions/download-artifact@v7
        with: {name: chart}
      - run: helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
        env:
          TOKEN: ${{ github.token }}
      # The registry accepts only names in lower case.
      - run: helm push ./*.tgz "oci://ghcr.io/${GITHUB_REPOSITORY_OWNER,,}/charts"

  # PyPI never accepts a version twice, so this follows the jobs that can be repeated.
  distributions:
    needs: chart
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    environment: pypi
    permissions:
      id-token: write
    steps:
      - uses: actions/download-artifact@v7
        with: {name: distributions, path: dist}
      - uses: pypa/gh-action-pypi-publish@release/v1

  site:
    needs: distributions
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    environment:
      name: github-pages
      url: ${{ steps.deployment.outputs.page_url }}
    permissions:
      id-token: write
      pages: write
    steps:
      - uses: actions/deploy-pages@v4
        id: deployment
