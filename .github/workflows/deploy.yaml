# A change of the deployment runs all of its tests. test.yaml has the stage `kubernetes`.
name: deploy
on:
  push:
    branches: ["**"]
    paths: ["deploy/**", Dockerfile]
  pull_request:
    paths: ["deploy/**", Dockerfile]
permissions:
  contents: read

jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        stage: [deployments, nodes, old-kubernetes]
    uses: ./.github/workflows/stage.yaml
    with:
      stage: ${{ matrix.stage }}
