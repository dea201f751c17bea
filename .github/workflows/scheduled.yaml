# Runs the stages of `.ci/run release` each night, and for a release: see tests/README.md. new-seeds.yaml runs the simulator.
name: scheduled
on:
  schedule:
    - cron: "41 1 * * *"
  workflow_call:
  workflow_dispatch:
permissions:
  contents: read

jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        stage: [minimal-debian, units, pythons, model, mutants, processes, deployments, nodes, old-kubernetes, kubernetes-store, soak, kubernetes-soak, fuzz, benchmarks]
    uses: ./.github/workflows/stage.yaml
    with:
      stage: ${{ matrix.stage }}
