# Repeats checks at a larger size, each night: see tests/README.md. new-seeds.yaml runs the simulator.
name: scheduled
on:
  schedule:
    - cron: "41 1 * * *"
  workflow_dispatch:
permissions:
  contents: read

jobs:
  repeat:
    strategy:
      fail-fast: false
      matrix:
        arguments:
          - tox -e py311,py312,py313,py314,py315 -- tests --ignore tests/suites/deployment --ignore tests/suites/typed -m 'not (slow or release)'
          - tox -e scheduled
          - old-kubernetes
          - tox -e integration -- tests/suites/programs/test_soak.py
          - tox -e kubernetes -- tests/suites/programs/test_soak_of_kubernetes.py tests/suites/programs/test_move_of_kubernetes.py
          - tox -e fuzz
          # No package has etcd's load generator, which most other loads need.
          - tox -e benchmarks -- threads asyncio http failover footprint start restores kubernetes pysyncobj kazoo rq release-write release-restores
          - tox -e wheels
    uses: ./.github/workflows/stage.yaml
    with:
      arguments: ${{ matrix.arguments }}
      is-large: true
