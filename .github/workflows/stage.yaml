# Runs .ci/run for the other workflows.
name: stage
on:
  workflow_call:
    inputs:
      stage: { type: string, required: true }
permissions:
  contents: read
defaults:
  run:
    shell: bash

jobs:
  run:
    name: ${{ inputs.stage }}
    runs-on: ubuntu-latest
    timeout-minutes: 180
    env:
      STAGE: ${{ inputs.stage }}
      ON_HOST: ${{ contains(fromJSON('["kubernetes", "deployments", "nodes", "old-kubernetes"]'), inputs.stage) }}
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # tests of upgrades run earlier releases from the history
      - uses: mamba-org/setup-micromamba@v3
      # kind needs the runner's Docker.
      - if: env.ON_HOST == 'true'
        run: |
          sudo git config --global --add safe.directory "$PWD"
          sudo env "PATH=$PATH" .ci/run "$STAGE"
      # Other tests need Debian's etcd, and create network namespaces.
      - if: env.ON_HOST != 'true'
        run: |
          docker run --privileged --init --shm-size 1g --env CI --env STAGE \
            --workdir /checkout --volume "$PWD:/checkout" --volume "$(type -P micromamba):/usr/local/bin/micromamba" python:3.15-bookworm \
            bash -c 'git config --global --add safe.directory /checkout && .ci/run "$STAGE"'
