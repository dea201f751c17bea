# Runs .ci/run for the other workflows.
name: stage
on:
  workflow_call:
    inputs:
      arguments: { type: string, required: true }
      is-large: { type: boolean, default: false }
permissions:
  contents: read
defaults:
  run:
    shell: bash

jobs:
  run:
    name: ${{ inputs.arguments }}
    runs-on: ubuntu-latest
    timeout-minutes: 180
    env:
      ARGUMENTS: ${{ inputs.arguments }}
      RAFTUDP_TEST_SECONDS: ${{ inputs.is-large && 3600 || 0 }}
      RAFTUDP_TEST_OBJECTS: ${{ inputs.is-large && 5000 || 500 }}
      RAFTUDP_TEST_QUEUE_PEERS: ${{ contains(inputs.arguments, 'benchmarks') && 1 || 0 }}
      ON_HOST: ${{ endsWith(inputs.arguments, 'kubernetes') && !startsWith(inputs.arguments, 'tox') }}
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # tests of upgrades run earlier releases from the history
      - uses: mamba-org/setup-micromamba@v2
      # kind needs the runner's Docker.
      - if: env.ON_HOST == 'true'
        run: |
          sudo git config --global --add safe.directory "$PWD"
          sudo env "PATH=$PATH" .ci/run "$ARGUMENTS"
      # Other tests need Debian's etcd, and create network namespaces.
      - if: env.ON_HOST != 'true'
        run: |
          docker run --privileged --init --shm-size 1g --env CI --env ARGUMENTS --env RAFTUDP_TEST_SECONDS --env RAFTUDP_TEST_OBJECTS \
            --env RAFTUDP_TEST_QUEUE_PEERS \
            --workdir /checkout --volume "$PWD:/checkout" --volume "$(type -P micromamba):/usr/local/bin/micromamba" python:3.13-bookworm \
            bash -c 'git config --global --add safe.directory /checkout && eval ".ci/run $ARGUMENTS"'
