# Builds both images for amd64 and arm64. A tag such as v1.2.3 also pushes them to the GitHub container registry.
name: Images

on:
  push:
    tags: ["v*"]
  pull_request:
    paths: [deploy/Dockerfile, requirements/**, .github/workflows/images.yml]

permissions:
  contents: read

jobs:
  build:
    strategy:
      matrix:
        include:
          - {target: service, suffix: ""}
          - {target: tools, suffix: -tools}
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    permissions:
      contents: read
      packages: write
    steps:
      - uses: actions/checkout@v6
        with: {persist-credentials: false}
      - uses: docker/setup-qemu-action@v4
      - uses: docker/setup-buildx-action@v4
      - uses: docker/login-action@v4
        if: github.ref_type == 'tag'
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
          push: ${{ github.ref_type == 'tag' }}
          tags: ${{ steps.metadata.outputs.tags }}
          labels: ${{ steps.metadata.outputs.labels }}
