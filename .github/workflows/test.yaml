# Tests each push and pull request. The jobs are the stages of .ci/run: see tests/README.md.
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

jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        stage: [standard, long, kubernetes]
    uses: ./.github/workflows/stage.yaml
    with:
      stage: ${{ matrix.stage }}
