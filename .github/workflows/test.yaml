# Tests each push and pull request. The jobs are the environments of tox.ini: see tests/README.md.
name: test
on:
  push:
    branches: ["**"]
  pull_request:
permissions:
  contents: read
concurrency:
  group: test-${{ github.ref }}
  cancel-in-progress: true
defaults:
  run:
    shell: bash

jobs:
  tox:
    name: ${{ matrix.environments }}
    runs-on: ubuntu-latest
    timeout-minutes: 45
    strategy:
      fail-fast: false
      matrix:
        include:
          - { python: "3.13", environments: "format,lint,types,typed,architecture,deployment" }
          - { python: "3.11", environments: "py311,py311-core" }
          - { python: "3.12", environments: "py312,py312-core" }
          - { python: "3.13", environments: "py313,core,thorough" }
          - { python: "3.14", environments: "py314,py314-core" }
          - { python: "3.15", environments: "py315,py315-core" }
          - { python: "3.13", environments: "slow,simulation,model" }
          - { python: "3.13", environments: integration }
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # tests of upgrades run earlier releases from the history
      - uses: actions/setup-python@v5
        with:
          python-version: ${{ matrix.python }}
      - uses: azure/setup-helm@v4
      - run: sudo apt-get update && sudo apt-get install --yes --no-install-recommends zsh fish nginx-light spin
      - run: sudo chmod -R go-w /usr/share/zsh /usr/local/share/zsh # zsh asks before it uses folders that all can write
      - run: pip install tox
      - run: tox run --skip-missing-interpreters false -e "$ENVIRONMENTS"
        env:
          ENVIRONMENTS: ${{ matrix.environments }}
